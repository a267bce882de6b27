version: 2
updates:
  - package-ecosystem: npm
    directory: /
    schedule:
      interval: weekly
    groups:
      minor:
        update-types: [minor, patch]
        # The runtime's security fixes must not wait for another package.
        exclude-patterns: [node]
  - package-ecosystem: docker
    directory: /.github
    schedule:
      interval: weekly
    ignore:
      # The major version follows package.json.
      - dependency-name: node
        update-types: ['version-update:semver-major']
  - package-ecosystem: docker-compose
    directory: /
    schedule:
      interval: weekly
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: weekly
