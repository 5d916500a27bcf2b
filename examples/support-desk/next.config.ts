import type { NextConfig } from "next";

const config: NextConfig = {
  // `next dev` would write an AGENTS.md into this folder.
  agentRules: false,
  // Its badge would cover the quota.
  devIndicators: false,
};

export default config;
