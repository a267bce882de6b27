---
# roles/proconsul/defaults/main.yml lists the variables.
all:
  vars:
    proconsul_executable: /opt/proconsul-linux-x64
  children:
    proconsul_servers:
      hosts:
        registry1: { ansible_host: 10.0.0.1 }
        registry2: { ansible_host: 10.0.0.2 }
        registry3: { ansible_host: 10.0.0.3 }
    proconsul_clients:
      hosts:
        app1: { ansible_host: 10.0.0.4 }
    proconsul_gateways:
      hosts:
        gateway1: { ansible_host: 10.0.0.5 }
