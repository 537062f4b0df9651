# A tag such as v0.9.0 publishes the tarballs, the Debian packages, the image and the chart, if CI passes on its commit and on their programs.
# The image and the chart go to GitHub's registry. For another one, set the variables IMAGE and REGISTRY_USER, and the secret REGISTRY_PASSWORD.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  build:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    # Each of the two programs is compiled twice, with a training between.
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: {persist-credentials: false}
      - run: .ci/install-rust
      - run: packaging/release/build "$GITHUB_REF_NAME" dist
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: ${{ matrix.runner }}
          path: dist
          if-no-files-found: error

  # The image and the sidecar's package have the program of the node's Debian package.
  test:
    needs: build
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
        package: [.deb, -musl.tar.gz]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: {persist-credentials: false}
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: ${{ matrix.runner }}
          path: ${{ runner.temp }}/files
      - run: .ci/install-rust
      - run: .ci/install-languages
      - run: |
          program=$(packaging/release/unpack "$RUNNER_TEMP"/files/quorate[_-][0-9]*"$PACKAGE" target/shipped)
          sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run --program="$program"
        env:
          PACKAGE: ${{ matrix.package }}
          # The runners for arm64 lack Chromium, and Ubuntu has it only as a snap, which cannot run in the tests' namespaces.
          QUORATE_TEST_NO_BROWSER: ${{ runner.arch == 'ARM64' && '1' || '' }}

  publish:
    needs: [ci, test]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
      # These sign and store the provenance.
      id-token: write
      attestations: write
      artifact-metadata: write
    env:
      IMAGE: ${{ vars.IMAGE || format('ghcr.io/{0}', github.repository) }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: {persist-credentials: false}
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          path: dist
          merge-multiple: true
      - run: packaging/release/collect "$GITHUB_REF_NAME" dist
      - uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-checksums: dist/SHA256SUMS
      - run: packaging/release/publish "$GITHUB_REF_NAME" dist
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
          CHARTS: ${{ vars.CHARTS }}
          REGISTRY_USER: ${{ vars.REGISTRY_USER || github.actor }}
          # Another registry must never get GitHub's token.
          REGISTRY_PASSWORD: ${{ !vars.IMAGE && github.token || secrets.REGISTRY_PASSWORD }}
