//! Arguments of `fanfare quota` and `fanfare usage`.

use clap::{Args as Group, Subcommand};
use fanfare_core::quota::{QuotaLimit, TenantPattern};

use super::CommonArgs;
use crate::pattern::parse_tenants;

/// Declare tenants, and limit what each of them may use.
#[derive(Debug, Subcommand)]
pub enum QuotaCommand {
    /// Set limits for each tenant of a pattern.
    #[command(after_help = "\
Examples:
  fanfare quota set 't.*.>' --bytes 1GiB --topics 10000 --rate 200
  fanfare quota set 't.big.>' --bytes 50GiB --rate off    # an exception
  fanfare quota set 'user.*.>'                  # tenants without limits

Each prefix that the pattern matches, such as `t.acme`, is a tenant with its own allowance. Each \
limit comes from the most specific pattern that sets it. Patterns that overlap must have the same \
length.

Only the limits that you name change, and no message is dropped.")]
    Set {
        /// One or more names or `*`, and then `>`, in quotes.
        #[arg(value_parser = parse_tenants)]
        pattern: TenantPattern,
        /// Maximum retained size of a tenant's durable topics, from 64KiB, or `off`.
        #[arg(long, value_name = "SIZE", value_parser = size_limit)]
        bytes: Option<QuotaLimit>,
        /// Maximum number of a tenant's durable topics, or `off`.
        #[arg(long, value_name = "N", value_parser = count_limit)]
        topics: Option<QuotaLimit>,
        /// Maximum messages per second of a tenant through each node, or `off`.
        #[arg(long, value_name = "N", value_parser = count_limit)]
        rate: Option<QuotaLimit>,
        /// Unset the limits that you do not name, so that less specific patterns apply again.
        #[arg(long)]
        replace: bool,
        #[command(flatten)]
        common: CommonArgs,
    },
    /// List the quotas of all patterns.
    #[command(after_help = "\
Examples:
  fanfare quota list
  fanfare quota list --json | jq -r .pattern

A `-` means that the pattern does not set this limit. `fanfare usage` shows the limits in force \
for each tenant.")]
    List {
        #[command(flatten)]
        common: CommonArgs,
    },
    /// Delete the quota of a pattern. Topics and messages stay.
    #[command(after_help = "\
Examples:
  fanfare quota delete 't.big.>'")]
    Delete {
        /// The pattern, as `fanfare quota list` shows it.
        #[arg(value_parser = parse_tenants)]
        pattern: TenantPattern,
        #[command(flatten)]
        common: CommonArgs,
    },
}

/// Show what each tenant stores, the largest first.
#[derive(Debug, Group)]
#[command(after_help = "\
Examples:
  fanfare usage                # the tenants that quotas declare
  fanfare usage 't.*.>'        # t.acme, t.big and so on
  fanfare usage 't.acme.>' --json

It counts durable topics, and works without quotas.")]
pub struct Usage {
    /// One or more names or `*`, and then `>`, in quotes. Each matching prefix is a tenant.
    /// The default follows the quotas. Without any, and with --json, it is '*.>'.
    #[arg(value_parser = parse_tenants)]
    pub pattern: Option<TenantPattern>,
    #[command(flatten)]
    pub common: CommonArgs,
}

fn size_limit(raw: &str) -> Result<QuotaLimit, &'static str> {
    let max = fanfare_server::config::bytes(raw.trim()).ok();
    max_or_off(raw, max).ok_or("expected a number of bytes, a size such as 1GiB, or `off`")
}

fn count_limit(raw: &str) -> Result<QuotaLimit, &'static str> {
    let max = raw.trim().parse().ok();
    max_or_off(raw, max).ok_or("expected a whole number such as 10000, or `off`")
}

fn max_or_off(raw: &str, max: Option<u64>) -> Option<QuotaLimit> {
    let is_off = raw.trim().eq_ignore_ascii_case("off");
    max.map(QuotaLimit::Max)
        .or(is_off.then_some(QuotaLimit::Off))
}
