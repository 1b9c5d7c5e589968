//! `transfers`: the bytes that crossed clusters and regions within a period.

use std::collections::BTreeMap;
use std::time::SystemTime;

use federation_api::federation as wire;
use serde::Serialize;

use crate::arguments::{ConnectionArgs, Format, TransfersArgs};
use crate::client::Client;
use crate::failure::Failure;
use crate::output::{
    Report, Table, format_age, format_bytes, format_unix_millis, note, print, write,
};

const CSV_HEADINGS: &str = "start,end,service,client_cluster,client_region,server_cluster,\
                            server_region,connections,requests,sent_bytes,received_bytes\n";

/// The transfers that one server has recorded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct TransferList {
    /// The requested period, extended to the steps of the history.
    pub start_unix_millis: u64,
    pub end_unix_millis: u64,
    /// The most bytes first.
    pub transfers: Vec<Transfer>,
    /// The time without reports, by client cluster.
    pub unrecorded_millis: BTreeMap<String, u64>,
}

/// The traffic from the clients in one cluster to a service in another cluster. Unknown names are
/// empty. A row without a service is the sum of the smallest transfers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Transfer {
    pub service: String,
    pub client_cluster: String,
    pub client_region: String,
    pub server_cluster: String,
    pub server_region: String,
    pub connections: u64,
    /// Zero if no proxy parsed them.
    pub requests: u64,
    /// From the clients.
    pub sent_bytes: u64,
    pub received_bytes: u64,
}

pub(super) async fn run(
    connection: &ConnectionArgs,
    arguments: TransfersArgs,
    output: Format,
) -> Result<(), Failure> {
    let period = arguments.period.to_wire(SystemTime::now())?;
    let client = Client::connect(connection).await?;

    let list = TransferList::from(client.call(client.admin.transfers(period)).await?);
    if !arguments.csv {
        return print(&list, output);
    }

    if let Some(gaps) = list.describe_gaps() {
        note(format_args!("warning: {gaps}"));
    }
    write(list.to_csv().as_bytes())
}

impl From<wire::TransfersResponse> for TransferList {
    fn from(response: wire::TransfersResponse) -> Self {
        let transfers = response.transfers.into_iter().map(|transfer| Transfer {
            service: transfer.service,
            client_cluster: transfer.client_cluster,
            client_region: transfer.client_region,
            server_cluster: transfer.server_cluster,
            server_region: transfer.server_region,
            connections: transfer.connections,
            requests: transfer.requests,
            sent_bytes: transfer.sent_bytes,
            received_bytes: transfer.received_bytes,
        });

        Self {
            start_unix_millis: response.start_unix_millis,
            end_unix_millis: response.end_unix_millis,
            transfers: transfers.collect(),
            unrecorded_millis: response.unrecorded_millis.into_iter().collect(),
        }
    }
}

/// A region can begin with a dash, which a spreadsheet takes for a formula.
fn csv_text(name: &str) -> String {
    if name.starts_with('-') {
        return format!("'{name}");
    }
    name.to_owned()
}

impl TransferList {
    /// No cell needs quotes: the servers accept only letters, digits and `-_./` in these names.
    pub fn to_csv(&self) -> String {
        let start = format_unix_millis(self.start_unix_millis);
        let end = format_unix_millis(self.end_unix_millis);

        let mut text = CSV_HEADINGS.to_owned();
        for row in &self.transfers {
            let counts = [
                row.connections,
                row.requests,
                row.sent_bytes,
                row.received_bytes,
            ];
            let names = [
                row.service.as_str(),
                &row.client_cluster,
                &row.client_region,
                &row.server_cluster,
                &row.server_region,
            ];

            let names = names.map(csv_text).join(",");
            let counts = counts.map(|count| count.to_string()).join(",");
            text.push_str(&format!("{start},{end},{names},{counts}\n"));
        }
        text
    }

    fn describe_gaps(&self) -> Option<String> {
        if self.unrecorded_millis.is_empty() {
            return None;
        }

        let gaps = self.unrecorded_millis.iter();
        let gaps = gaps.map(|(cluster, millis)| format!("{} of {cluster}", format_age(*millis)));
        let gaps = Vec::from_iter(gaps).join(", ");
        Some(format!(
            "the server has no reports for {gaps}; the sums lack that time"
        ))
    }

    fn table(&self) -> Table {
        let place = |cluster: &str, region: &str| match region {
            "" => cluster.to_owned(),
            _ => format!("{cluster} ({region})"),
        };

        let mut table = Table::new(&[
            "SERVICE",
            "CLIENTS IN",
            "SERVED BY",
            "CONNECTIONS",
            "SENT",
            "RECEIVED",
        ]);
        for row in &self.transfers {
            let service = if row.service.is_empty() {
                "all others"
            } else {
                &row.service
            };
            table.row([
                service.to_owned(),
                place(&row.client_cluster, &row.client_region),
                place(&row.server_cluster, &row.server_region),
                row.connections.to_string(),
                format_bytes(row.sent_bytes),
                format_bytes(row.received_bytes),
            ]);
        }
        table
    }

    fn sum(&self, is_selected: impl Fn(&Transfer) -> bool) -> String {
        let rows = self.transfers.iter().filter(|row| is_selected(row));
        let bytes = rows.flat_map(|row| [row.sent_bytes, row.received_bytes]);
        format_bytes(bytes.fold(0, u64::saturating_add))
    }
}

impl Transfer {
    fn crosses_regions(&self) -> bool {
        !self.server_cluster.is_empty() && self.client_region != self.server_region
    }
}

impl Report for TransferList {
    fn to_text(&self) -> String {
        let mut text = format!(
            "From {} to {}: {} between clusters, {} of them between regions\n",
            format_unix_millis(self.start_unix_millis),
            format_unix_millis(self.end_unix_millis),
            self.sum(|_| true),
            self.sum(Transfer::crosses_regions),
        );

        if !self.transfers.is_empty() {
            text.push_str(&self.table().to_text());
        }
        text.extend(self.describe_gaps().map(|gaps| format!("Note: {gaps}\n")));
        text
    }
}
