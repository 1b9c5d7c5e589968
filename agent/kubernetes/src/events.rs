//! Events of the API server that warn about an object.

use k8s_openapi::api::core::v1::ObjectReference;
use kube::Client;
use kube::runtime::events::{Event, EventType, Recorder, Reporter};

use crate::apply::FIELD_MANAGER;
use crate::call::truncate;

/// Maximum length of the text in bytes (events.k8s.io/v1, `note`).
const MAX_NOTE: usize = 1_024;

/// Creates Events. The same Event again increases the count of the first.
pub(crate) struct Events {
    client: Client,
    recorder: Recorder,
}

impl Events {
    pub(crate) fn new(client: Client) -> Self {
        Self {
            recorder: recorder(&client),
            client,
        }
    }

    /// Warns about `object`. `reason` and `action` are CamelCase. A failure is only logged.
    pub(crate) async fn warn(
        &mut self,
        object: &ObjectReference,
        reason: String,
        action: &str,
        mut note: String,
    ) {
        truncate(&mut note, MAX_NOTE);
        let event = Event {
            type_: EventType::Warning,
            reason,
            note: Some(note),
            action: action.to_owned(),
            secondary: None,
        };

        let mut result = self.recorder.publish(&event, object).await;
        if matches!(&result, Err(kube::Error::Api(status)) if status.code == 404) {
            // The Event whose count it would increase was deleted, for example with its namespace.
            self.recorder = recorder(&self.client);
            result = self.recorder.publish(&event, object).await;
        }

        if let Err(error) = result {
            tracing::warn!(
                error = &error as &dyn std::error::Error,
                "cannot create an Event"
            );
        }
    }
}

fn recorder(client: &Client) -> Recorder {
    let controller = "isthmus.dev/agent".to_owned();
    Recorder::new(
        client.clone(),
        Reporter {
            controller,
            instance: Some(FIELD_MANAGER.to_owned()),
        },
    )
}
