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

  # Emulation is slow, and Node.js can crash in it. Each image is built and started on its own architecture.
  image:
    if: github.event_name == 'push'
    strategy:
      matrix:
        include:
          - { architecture: amd64, runner: ubuntu-24.04 }
          - { architecture: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    env:
      ARCHITECTURE: ${{ matrix.architecture }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Build, start and save the image
        shell: bash
        run: |
          version="${GITHUB_REF_NAME#v}" epoch=$(git log -1 --format=%ct) label=org.opencontainers.image
          image="proconsul:$version-$ARCHITECTURE"
          docker build --tag "$image" --build-arg "SOURCE_DATE_EPOCH=$epoch" \
            --label "$label.version=$version" --label "$label.revision=$(git rev-parse HEAD)" \
            --label "$label.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" \
            --label "$label.created=$(date --utc --date "@$epoch" +%Y-%m-%dT%H:%M:%SZ)" .
          test "$(docker image inspect --format '{{.Architecture}}' "$image")" = "$ARCHITECTURE"
          packaging/check-image "$image"
          docker save "$image" | gzip >"$RUNNER_TEMP/proconsul-image-$version-$ARCHITECTURE.tar.gz"
      - uses: actions/upload-artifact@v7
        with:
          name: image-${{ matrix.architecture }}
          path: ${{ runner.temp }}/proconsul-image-*.tar.gz
          if-no-files-found: error
          compression-level: 0

  release:
    needs: [ci, image]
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
      - name: Extract the release notes
        run: |
          awk -v version="${GITHUB_REF_NAME#v}" '/^## / { found = ($2 == version); next } found' CHANGELOG.md >"$RUNNER_TEMP/notes.md"
          test -s "$RUNNER_TEMP/notes.md"
      - run: npm run package
      - uses: actions/download-artifact@v8
        with:
          pattern: image-*
          merge-multiple: true
          path: dist/packages
      - name: Add the images' checksums
        working-directory: dist/packages
        run: sha256sum proconsul-image-*.tar.gz >>SHA256SUMS
      - name: Create a draft release
        env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" dist/packages/* --draft --verify-tag --notes-file "$RUNNER_TEMP/notes.md"

  # Runs when the draft is published, because a registry has no drafts. It pushes the draft's images, and builds none.
  publish:
    if: github.event_name == 'release'
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: azure/setup-helm@v5
      - name: Publish the image and the chart
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          registry="ghcr.io/${GITHUB_REPOSITORY_OWNER,,}" version="${GITHUB_REF_NAME#v}"
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          gh release download "$GITHUB_REF_NAME" --pattern 'proconsul-image-*' --pattern SHA256SUMS --dir "$RUNNER_TEMP/images"
          (cd "$RUNNER_TEMP/images" && sha256sum --check --ignore-missing SHA256SUMS)
          for architecture in amd64 arm64; do
            docker load --input "$RUNNER_TEMP/images/proconsul-image-$version-$architecture.tar.gz"
            docker tag "proconsul:$version-$architecture" "$registry/proconsul:$version-$architecture"
            docker push "$registry/proconsul:$version-$architecture"
          done
          docker buildx imagetools create --tag "$registry/proconsul:$version" "$registry/proconsul:$version"-{amd64,arm64}
          sed -i "s|^  repository: \"\"|  repository: $registry/proconsul|" packaging/helm/values.yaml
          helm package packaging/helm --destination "$RUNNER_TEMP"
          helm template "$RUNNER_TEMP/proconsul-$version.tgz" | grep -F "$registry/proconsul:$version"
          helm push "$RUNNER_TEMP/proconsul-$version.tgz" "oci://$registry/charts"
      # The package's page reads the index's annotations. `imagetools create --annotation` drops them from a list of
      # Docker manifests, and OCI manifests would lack the health check, so only the list is converted.
      - name: Describe the image
        continue-on-error: true
        env:
          GH_TOKEN: ${{ github.token }}
        shell: bash
        run: |
          name="${GITHUB_REPOSITORY_OWNER,,}/proconsul" version="${GITHUB_REF_NAME#v}" type=application/vnd.oci.image.index.v1+json
          labels=$(docker image inspect --format '{{json .Config.Labels}}' "proconsul:$version-amd64")
          token=$(curl --fail --silent --show-error --user "$GITHUB_ACTOR:$GH_TOKEN" "https://ghcr.io/token?scope=repository:$name:pull,push" | jq -r .token)
          docker buildx imagetools inspect --raw "ghcr.io/$name:$version" |
            jq --arg type "$type" --argjson labels "$labels" '.mediaType = $type | .annotations = $labels' |
            curl --fail --silent --show-error --request PUT --oauth2-bearer "$token" --header "Content-Type: $type" \
              --data-binary @- "https://ghcr.io/v2/$name/manifests/$version"
          docker buildx imagetools inspect --raw "ghcr.io/$name:$version" | jq -e '.annotations["org.opencontainers.image.description"]'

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
