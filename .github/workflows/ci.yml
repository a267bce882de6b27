name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  linux:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests build earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: ${{ runner.temp }}/bin/micromamba
          init-shell: none
      # .ci/run needs Debian, and its tests create network namespaces and containers.
      # /tmp is a volume because those containers cannot stack overlayfs on overlayfs.
      # The Helm test creates its cgroup below the root, the only one that has both processes and controllers to pass on.
      - name: Run all checks
        run: |
          docker run --rm --init --privileged --cgroupns host --env CI --volume /tmp --tmpfs /run:exec \
            --volume "$RUNNER_TEMP/bin/micromamba:/usr/local/bin/micromamba:ro" \
            --volume "$PWD:/src" --workdir /src node:26-bookworm \
            sh -c 'git config --global safe.directory "*" && .ci/run'

  smoke:
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-latest, macos-latest, windows-latest]
        node: [22, 24, 26]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 15
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: ${{ matrix.node }}
      - run: npm pack --pack-destination "$RUNNER_TEMP"
      - name: Install and run the package
        working-directory: ${{ runner.temp }}
        run: |
          echo '{}' >package.json
          npm install ./proconsul-*.tgz
          node_modules/.bin/proconsul version
          node_modules/.bin/proconsul-gateway -h
          node "$GITHUB_WORKSPACE/test/acceptance/smoke.ts"
