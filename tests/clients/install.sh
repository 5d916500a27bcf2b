# shellcheck shell=bash
# Installs the third-party clients for .ci/clients, .ci/dialects and .ci/offline, and sets FANFARE_BIN. They source this
# file in the repository's root.
source .ci/tools
clients="$PWD/tests/clients"

# The scripts may run in parallel, so one installs at a time, and only if the pinned versions have changed.
exec 8<"$clients"
flock 8
needs_node
.ci/install curl
[ "$clients/node_modules/.package-lock.json" -nt "$clients/package-lock.json" ] ||
    npm --prefix "$clients" ci --no-audit --no-fund --loglevel=error >/dev/null
# These suites import each other's modules, so each needs all the links, whichever runs first.
for suite in dialects offline; do
    [ -L "tests/$suite/node_modules" ] || ln -s ../clients/node_modules "tests/$suite/node_modules"
done
needs_chromium
.ci/install php:php-cli php-symfony-mercure php-symfony-http-client
# Use a venv, because a distribution's Python does not allow installing packages.
if ! { cmp -s "$clients/requirements.txt" "$clients/venv/installed" && [ -x "$clients/venv/bin/python" ]; }; then
    needs_python
    python3 -m venv "$clients/venv"
    "$clients/venv/bin/pip" install --quiet --disable-pip-version-check -r "$clients/requirements.txt"
    cp "$clients/requirements.txt" "$clients/venv/installed"
fi
exec 8<&-

FANFARE_BIN=$(.ci/binary)
export FANFARE_BIN
# Other tests cover disk syncs, so keep the data in memory if there is enough.
if [ -z "${TMPDIR:-}" ] && [ "$(df --output=avail -k /dev/shm 2>/dev/null | tail -n 1)" -gt 4000000 ] 2>/dev/null; then
    export TMPDIR=/dev/shm
fi
