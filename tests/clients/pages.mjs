// Which pages are read here, block by block, and who runs the blocks of the others.

/** Pages of a row share a cluster. */
export const ROWS = [
  ["README.md"],
  ["docs/tutorial.md"],
  ["docs/concepts.md"],
  ["docs/transports.md"],
  ["docs/recipes.md"],
  ["docs/presence.md"],
  [
    "docs/clients.md",
    "docs/grpc.md",
    "docs/protocol.md",
    "docs/configuration.md",
    "docs/security.md",
    "docs/identity-providers.md",
    "docs/deploy.md",
    "docs/disks.md",
    "docs/bench.md",
    "docs/chaos.md",
    "docs/testing.md",
    "CONTRIBUTING.md",
    "clients/conformance/README.md",
  ],
];

/** Whose test proves the blocks of these. */
export const ELSEWHERE = {
  "ARCHITECTURE.md": "nobody: it is a drawing",
  "docs/inbox.md": "stories/inbox.mjs",
  "docs/operations.md": "tests/tests/operations",
  "clients/js/README.md": "clients/js/test/readme.test.js",
  "clients/python/README.md": "clients/python/tests/test_readme.py",
  "crates/client/README.md": "cargo test --doc",
};
