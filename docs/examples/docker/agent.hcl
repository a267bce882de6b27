docker {
  enabled = true
  host    = "unix:///run/docker/docker.sock"
  address = "container"
}

# Without this, a UDP answer holds at most three instances.
dns_config {
  enable_truncate = true
}
