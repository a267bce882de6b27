package example;

import java.util.List;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.cloud.client.ServiceInstance;
import org.springframework.cloud.client.discovery.DiscoveryClient;
import org.springframework.core.env.Environment;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.RestController;

/** Reports what Spring reads from the registry. */
@SpringBootApplication
@RestController
public class Orders {
  private final DiscoveryClient discovery;
  private final Environment environment;

  Orders(DiscoveryClient discovery, Environment environment) {
    this.discovery = discovery;
    this.environment = environment;
  }

  public static void main(String[] args) {
    SpringApplication.run(Orders.class, args);
  }

  @GetMapping("/greeting")
  String greeting() {
    return environment.getProperty("greeting");
  }

  @GetMapping("/instances/{service}")
  List<Integer> ports(@PathVariable String service) {
    return discovery.getInstances(service).stream().map(ServiceInstance::getPort).sorted().toList();
  }
}
