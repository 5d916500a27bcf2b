# Builds fanfare on macOS and Windows, installs its packages for npm and PyPI there, and runs `dev` from each.
name: macOS and Windows

on:
  workflow_call:
    inputs:
      profile:
        description: Cargo's profile
        type: string
        default: dev

permissions:
  contents: read

jobs:
  build:
    name: ${{ matrix.target }}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        include:
          - { runner: macos-15, target: aarch64-apple-darwin, binary: fanfare }
          - { runner: macos-15-intel, target: x86_64-apple-darwin, binary: fanfare }
          - { runner: windows-2025, target: x86_64-pc-windows-msvc, binary: fanfare.exe }
    defaults:
      run:
        shell: bash
    env:
      TARGET: ${{ matrix.target }}
      BINARY: ${{ matrix.binary }}
      PROFILE: ${{ inputs.profile }}
      CARGO_PROFILE_DEV_DEBUG: "0"
      CARGO_PROFILE_DIST_STRIP: "true"
      # The tags of the wheels promise this version.
      MACOSX_DEPLOYMENT_TARGET: "11.0"
      AWS_LC_SYS_PREBUILT_NASM: "1"
      # Users then need no Visual C++ runtime.
      CARGO_TARGET_X86_64_PC_WINDOWS_MSVC_RUSTFLAGS: -C target-feature=+crt-static
    steps:
      - name: Keep the line endings of the files that the binary embeds
        run: git config --global core.autocrlf false
      - uses: actions/checkout@v4
      - uses: ./.github/actions/setup
        with:
          cache: ${{ inputs.profile }}-${{ matrix.target }}
      - run: |
          cargo build --locked --profile "$PROFILE" --target "$TARGET" -p fanfare-cli
          mkdir -p "binaries/$TARGET"
          cp "target/$TARGET/${PROFILE/dev/debug}/$BINARY" "binaries/$TARGET"
      - run: python deploy/cli/pack.py dist binaries
      - run: python deploy/cli/smoke.py dist
      - if: inputs.profile == 'dist'
        uses: actions/upload-artifact@v4
        with:
          name: binary-${{ matrix.target }}
          path: binaries
