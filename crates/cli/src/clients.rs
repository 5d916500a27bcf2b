//! `fanfare clients`: usage per client, summed over all nodes.

use std::collections::BTreeMap;

use fanfare_client::{ClientOrder, ClientRow, ClientsPage, NodeOverview, NodeResult};
use serde_json::{Value, json};

use crate::args::{ClientPart, Clients, ClientsBy};
use crate::ask::count;
use crate::failure::Failure;
use crate::node::nodes_with_clients;
use crate::table::{bytes, optional, or_dash};
use crate::{connection, output};

/// Number of clients requested from each node. It is high enough to include clients whose load is
/// spread over several nodes.
const CLIENTS_PER_NODE: usize = 1_000;

pub fn list(args: &Clients) -> Result<(), Failure> {
    let order = match args.sort {
        ClientsBy::Published => ClientOrder::Published,
        ClientsBy::Bytes => ClientOrder::Bytes,
        ClientsBy::Sessions => ClientOrder::Sessions,
    };
    connection::run_admin(&args.connection, async |_, admin| {
        let overview = nodes_with_clients(&admin).await?;
        let nodes = admin.everywhere(&overview, args.node.as_deref()).await;
        if let (Some(node), None) = (&args.node, nodes.names().next()) {
            let known = |node: &NodeOverview| node.name.clone();
            let known: Vec<_> = overview.nodes.iter().map(known).collect();
            return Err(Failure::Usage(format!(
                "--node {node}: the nodes are {}",
                known.join(", ")
            )));
        }
        let found = ClientTotals::sum(nodes.clients(order, CLIENTS_PER_NODE).await, args.by);
        found.print(order, usize::try_from(args.limit).unwrap_or(1), args.json)
    })
}

/// The nodes' responses, summed per client.
struct ClientTotals {
    rows: Vec<ClientRow>,
    /// An error message for each node that did not return a list.
    node_errors: Vec<String>,
    /// True if a node has more clients than were requested.
    more: bool,
}

impl ClientTotals {
    fn sum(responses: Vec<NodeResult<ClientsPage>>, by: Option<ClientPart>) -> Self {
        let (mut node_errors, mut more) = (Vec::new(), false);
        let mut sums = BTreeMap::new();
        for (node, page) in responses {
            let page = match page {
                Ok(page) => page,
                Err(why) => {
                    node_errors.push(connection::node_error(&node, &why));
                    continue;
                }
            };
            more |= page.total > page.clients.len() as u64;
            for row in page.clients {
                let wanted = |part| by.is_none_or(|by| by == part);
                let key = (
                    row.address.filter(|_| wanted(ClientPart::Address)),
                    row.agent.clone().filter(|_| wanted(ClientPart::Agent)),
                    row.subject.clone().filter(|_| wanted(ClientPart::Subject)),
                    row.name.clone().filter(|_| wanted(ClientPart::Agent)),
                );
                let (address, agent, subject, name) = key.clone();
                let sum = sums
                    .entry(key)
                    .or_insert_with(|| ClientRow::named(address, agent, subject));
                sum.name = name;
                sum.sessions += row.sessions;
                sum.delivered += row.delivered;
                sum.waiting_bytes += row.waiting_bytes;
                sum.published = sum.published.and(row.published);
            }
        }
        let rows = sums.into_values().collect();
        Self {
            rows,
            node_errors,
            more,
        }
    }

    fn print(self, order: ClientOrder, limit: usize, json: bool) -> Result<(), Failure> {
        let page = ClientsPage::first(self.rows, order, limit);
        match json {
            true => output::lines(page.clients.iter().map(as_json))?,
            false => print_table(&page, self.more)?,
        }
        self.node_errors.iter().for_each(|why| output::note(why));
        connection::require_complete("clients", self.node_errors.len())
    }
}

fn print_table(page: &ClientsPage, more: bool) -> Result<(), Failure> {
    let head = "ADDRESS|SUBJECT|PROGRAM|>SESSIONS|>DELIVERED|>WAITING|>PUBLISHED/s|>BYTES/s|NAME";
    let rows: Vec<_> = page.clients.iter().map(cells).collect();
    output::table(head, &rows)?;
    let (shown, all) = (rows.len() as u64, page.total);
    let least = if more { "more than " } else { "" };
    let all = count(all, "client");
    output::line(&match shown < page.total {
        true => format!("\n{shown} of {least}{all}: raise --limit to see more"),
        false => format!("\n{least}{all}"),
    })
}

fn cells(row: &ClientRow) -> [String; 9] {
    let (messages, sent) = row.published.per_second();
    [
        or_dash(row.address),
        optional(row.subject.as_deref(), 32),
        optional(row.agent.as_deref(), 40),
        row.sessions.to_string(),
        row.delivered.to_string(),
        bytes(row.waiting_bytes),
        format!("{messages:.1}"),
        bytes(sent as u64),
        optional(row.name.as_deref(), 40),
    ]
}

fn as_json(row: &ClientRow) -> Value {
    let (messages, sent) = row.published.per_second();
    json!({
        "address": row.address,
        "agent": row.agent,
        "name": row.name,
        "subject": row.subject,
        "sessions": row.sessions,
        "delivered": row.delivered,
        "waiting_bytes": row.waiting_bytes,
        "published_per_second": messages,
        "published_bytes_per_second": sent,
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use fanfare_client::{AdminError, Pace};

    use super::*;

    fn client(address: &str, agent: &str, messages: u64) -> ClientRow {
        let address = Some(address.parse().unwrap());
        let mut row = ClientRow::named(address, Some(agent.to_owned()), None);
        row.sessions = 1;
        row.name = Some("checkout".to_owned());
        row.published = Pace {
            messages,
            bytes: messages * 100,
            over: Duration::from_secs(10),
        };
        row
    }

    #[test]
    fn a_client_is_summed_across_nodes() {
        let page = |rows| Ok(ClientsPage::first(rows, ClientOrder::Published, 10));
        let shop = |messages| client("192.0.2.1", "shop/1\x1b[2J", messages);
        let responses = vec![
            (
                "n1".to_owned(),
                page(vec![shop(100), client("192.0.2.2", "app/2", 120)]),
            ),
            ("n2".to_owned(), page(vec![shop(50)])),
            (
                "n3".to_owned(),
                Err(AdminError::NoAnswer("nothing".to_owned())),
            ),
        ];
        let found = ClientTotals::sum(responses.clone(), None);
        assert_eq!(
            (found.rows.len(), found.node_errors.len(), found.more),
            (2, 1, false)
        );
        let page = ClientsPage::first(found.rows, ClientOrder::Published, 1);
        let wanted = r"192.0.2.1|-|shop/1\u001b[2J|2|0|0 B|15.0|1500 B|checkout";
        assert_eq!(cells(&page.clients[0]).join("|"), wanted);
        assert_eq!(as_json(&page.clients[0])["published_per_second"], 15.0);
        let found = ClientTotals::sum(responses, Some(ClientPart::Subject));
        assert_eq!((found.rows.len(), found.rows[0].sessions), (1, 3));
    }
}
