// Lists the pages whose code blocks are run here, and the tests that run the blocks of the other pages.

/** The pages in one row share a cluster. */
export const ROWS = [
  ["README.md"],
  ["docs/tutorial.md"],
  ["docs/concepts.md"],
  ["docs/transports.md"],
  ["docs/recipes.md"],
  ["docs/moderation.md"],
  ["docs/http-recipes.md"],
  ["docs/presence.md"],
  ["docs/centrifugo.md", "docs/phones.md", "docs/pusher.md", "docs/mercure.md"],
  [
    "docs/clients.md",
    "docs/grpc.md",
    "docs/protocol.md",
    "docs/configuration.md",
    "docs/security.md",
    "docs/identity-providers.md",
    "docs/deploy.md",
    "docs/edge-nodes.md",
    "docs/disks.md",
    "docs/bench.md",
    "docs/chaos.md",
    "docs/testing.md",
    "docs/test-tools.md",
    "CONTRIBUTING.md",
    "clients/conformance/README.md",
    "docs/admin-api.md",
    "docs/rules-file.md",
    "docs/wildcards.md",
  ],
];

/** Maps each remaining page to the test that runs its blocks. */
export const ELSEWHERE = {
  "ARCHITECTURE.md": "none: its only block is a diagram",
  "docs/inbox.md": "stories/inbox.mjs",
  "docs/private-chat.md": "clients/python/tests/test_readme.py, and its page in clients/js/test/uses/admin.test.js",
  "docs/pytest.md": "clients/python/tests/test_readme.py",
  "docs/operations.md": "tests/tests/operations",
  "docs/enable-auth.md": "tests/tests/operations",
  "docs/scaling.md": "tests/tests/operations",
  "docs/backups.md": "tests/tests/operations",
  "docs/incidents.md": "tests/tests/operations",
  "docs/disk-incidents.md": "tests/tests/operations",
  "clients/js/README.md": "clients/js/test/readme.test.js",
  "clients/python/README.md": "clients/python/tests/test_readme.py",
  "clients/python/recipes.md": "clients/python/tests/test_readme.py",
  "crates/client/README.md": "cargo test --doc",
};
