name: Release

on:
  push:
    tags: ['v*']
  release:
    types: [published]

permissions:
  contents: read

jobs:
  ci:
    if: github.event_name == 'push'
    uses: ./.github/workflows/ci.yml
    with:
      tier: all

  release:
    needs: ci
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: npm ci
      - name: Check that the tag matches the version
        run: test "$GITHUB_REF_NAME" = "v$(node -p 'require("./package.json").version')"
      - name: Check that the runtime is current
        run: curl --fail --silent --show-error --retry 3 https://nodejs.org/dist/index.json | node packaging/check-runtime.ts
      # Includes the development dependencies, because the web UI bundles some.
      - run: npm audit --audit-level=high
      - name: Check that the public surface is recorded
        run: npm run surface -- --update && git diff --exit-code
      - name: Extract the release notes
        run: |
          awk -v version="${GITHUB_REF_NAME#v}" '/^## / { found = ($2 == version); next } found' CHANGELOG.md >"$RUNNER_TEMP/notes.md"
          test -s "$RUNNER_TEMP/notes.md"
      - run: npm run package
      - name: Create a draft release
        env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" dist/packages/* --draft --verify-tag --notes-file "$RUNNER_TEMP/notes.md"

  # Runs when the draft is published, because a registry has no drafts.
  publish:
    if: github.event_name == 'release'
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: docker/setup-qemu-action@v4
      - uses: docker/setup-buildx-action@v4
      - uses: azure/setup-helm@v5
      - name: Publish the image and the chart
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          registry="ghcr.io/${GITHUB_REPOSITORY_OWNER,,}" version="${GITHUB_REF_NAME#v}"
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          docker buildx build --push --platform linux/amd64,linux/arm64 --tag "$registry/proconsul:$version" \
            --build-arg "SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)" .
          sed -i "s|^  repository: \"\"|  repository: $registry/proconsul|" packaging/helm/values.yaml
          helm package packaging/helm --destination "$RUNNER_TEMP"
          helm template "$RUNNER_TEMP/proconsul-$version.tgz" | grep -F "$registry/proconsul:$version"
          helm push "$RUNNER_TEMP/proconsul-$version.tgz" "oci://$registry/charts"

  # The registry may create a package as private, which the push does not reveal.
  pull:
    needs: publish
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions: {}
    steps:
      - uses: azure/setup-helm@v5
      - name: Pull the image and the chart without credentials
        run: |
          registry="ghcr.io/${GITHUB_REPOSITORY_OWNER,,}" version="${GITHUB_REF_NAME#v}"
          if ! docker pull "$registry/proconsul:$version" || ! helm pull "oci://$registry/charts/proconsul" --version "$version"; then
            echo '::error::An anonymous pull failed. Make the packages proconsul and charts/proconsul public, and rerun this job.'
            exit 1
          fi
