name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: '17 2 * * *'
  workflow_call:
    inputs:
      tier:
        description: default or all
        type: string
        default: all

permissions:
  contents: read

jobs:
  plan:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      tier: ${{ inputs.tier || (github.event_name == 'schedule' && 'all' || 'default') }}
      seed: ${{ steps.seed.outputs.seed }}
    steps:
      - name: Choose the night's seed
        id: seed
        if: github.event_name == 'schedule'
        run: |
          seed=$(shuf -i 2-999999999 -n 1)
          echo "seed=$seed" >>"$GITHUB_OUTPUT"
          echo "To repeat this run: PROCONSUL_SEED=$seed .ci/run all" | tee -a "$GITHUB_STEP_SUMMARY"

  linux:
    name: ${{ matrix.suites }} ${{ matrix.shard || matrix.consul }}
    needs: plan
    strategy:
      fail-fast: false
      matrix:
        include: >-
          ${{ fromJSON(needs.plan.outputs.tier == 'default'
          && '[{"suites": "source test"}, {"suites": "faults"}, {"suites": "processes"}]'
          || '[{"suites": "source test go-client docs"}, {"suites": "faults"}, {"suites": "compute"}, {"suites": "sequences"}, {"suites": "kubernetes"},
          {"suites": "processes", "shard": "1/3"}, {"suites": "processes", "shard": "2/3"}, {"suites": "processes", "shard": "3/3"},
          {"suites": "consul", "consul": "1.16.4"}]') }}
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests build earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: ${{ runner.temp }}/bin/micromamba
          init-shell: none
      # The pinned peers and the builds of earlier releases.
      - uses: actions/cache@v5
        with:
          path: .cache
          key: peers-${{ needs.plan.outputs.tier }}-${{ matrix.suites }}-${{ hashFiles('.ci/install', 'test/releases.ts', 'test/acceptance/programs/spring/**', 'test/go-client/**/go.sum') }}
          restore-keys: peers-${{ needs.plan.outputs.tier }}-${{ matrix.suites }}-
      # The other jobs use Debian's Consul 1.8.
      - name: Download Consul
        if: matrix.consul
        shell: bash
        env:
          VERSION: ${{ matrix.consul }}
          # HashiCorp's release key, which signs the checksums.
          FINGERPRINT: C874011F0AB405110D02105534365D9472D7468F
        run: |
          cd "$RUNNER_TEMP"
          archive=consul_${VERSION}_linux_amd64.zip sums=consul_${VERSION}_SHA256SUMS
          for file in "$archive" "$sums" "$sums.sig"; do
            curl --fail --silent --show-error --retry 3 --remote-name "https://releases.hashicorp.com/consul/$VERSION/$file"
          done
          curl --fail --silent --show-error --retry 3 --location https://www.hashicorp.com/.well-known/pgp-key.txt | gpg --batch --import
          gpg --batch --status-file signature --verify "$sums.sig" "$sums"
          grep "^\[GNUPG:\] VALIDSIG .* $FINGERPRINT\$" signature
          grep "  $archive\$" "$sums" | sha256sum --check --strict
          unzip -q "$archive" consul -d peer
          echo PROCONSUL_CONSUL=/opt/peer/consul >>"$GITHUB_ENV"
      # .ci/run needs Debian, and its tests create network namespaces and containers.
      # /tmp is a volume because those containers cannot stack overlayfs on overlayfs.
      # The Helm test creates its cgroup below the root, the only one that has both processes and controllers to pass on.
      - name: Run the suites
        env:
          PROCONSUL_SEED: ${{ needs.plan.outputs.seed }}
          SUITES: ${{ needs.plan.outputs.tier }} ${{ matrix.suites }}
          SHARD: ${{ matrix.shard }}
        run: |
          mkdir -p .cache "$RUNNER_TEMP/peer"
          docker run --rm --init --privileged --cgroupns host --env CI --env SUITES --env SHARD --env PROCONSUL_SEED --volume /tmp --tmpfs /run:exec \
            --volume "$RUNNER_TEMP/bin/micromamba:/usr/local/bin/micromamba:ro" \
            --volume "$RUNNER_TEMP/peer:/opt/peer:ro" --env PROCONSUL_CONSUL \
            --volume "$PWD:/src" --workdir /src node:26-bookworm \
            sh -c 'git config --global safe.directory "*" && .ci/run $SUITES'
      # The container's root owns the files, and the cache action runs as the runner's user.
      - run: sudo chown -R "$USER" .cache

  # The README's commands, on the oldest Node.js that it allows.
  checkout:
    strategy:
      fail-fast: false
      matrix:
        os: [macos-latest, windows-latest]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          # The oldest version that the README names.
          node-version: 20.19.0
      - run: npm install
      - run: npm test
      - name: npm start
        shell: bash
        run: |
          npm start &
          curl --fail --retry 120 --retry-delay 2 --retry-all-errors -X PUT -d hello http://127.0.0.1:8500/v1/kv/greeting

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
          node "$GITHUB_WORKSPACE/test/compute/package/smoke.ts"
