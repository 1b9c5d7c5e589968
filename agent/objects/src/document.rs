//! One object as a source received it, and what can be wrong with it.

use std::cell::OnceCell;
use std::fmt;
use std::str::FromStr;

use agent_policy::ClusterDomain;
use federation_model::ids::InvalidId;
use federation_model::spelling::nearest;
use federation_model::{Namespace, ServiceId};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::{FieldPath, ObjectKey, checks};

/// The namespace of objects that name none. It exists in every cluster.
pub const DEFAULT_NAMESPACE: &str = "default";

/// An object whose metadata has been read.
#[derive(Debug)]
pub struct Document<'a> {
    key: ObjectKey,
    body: Body<'a>,
    cluster_domain: ClusterDomain,
}

#[derive(Debug)]
enum Body<'a> {
    /// From the API server, with its tree once that is needed.
    Json(&'a str, OnceCell<serde_json::Result<Value>>),
    /// From a file.
    Value(&'a Value),
}

/// What a decoder finds in a field: by default, why the object cannot be used. A source adds the
/// location, and reports a [`Problem`](crate::source_state::Problem).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding<V = Verdict> {
    pub field: FieldPath,
    /// What is wrong with it.
    pub message: String,
    /// What that means for the object.
    pub verdict: V,
}

/// What a [`Finding`] means for its object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// It has an error. Its last valid version stays in use.
    Invalid,
    /// It has an error for this agent, but can be for another controller. Its last valid version
    /// stays in use.
    Unsupported,
    /// It is valid, but the agent has no use for it.
    Unused,
}

impl Finding {
    /// An error in a field.
    pub fn new(field: FieldPath, message: impl Into<String>) -> Self {
        Self {
            field,
            message: message.into(),
            verdict: Verdict::Invalid,
        }
    }

    /// Why the agent has no use for an object.
    pub fn unused(field: FieldPath, message: impl Into<String>) -> Self {
        Self {
            verdict: Verdict::Unused,
            ..Self::new(field, message)
        }
    }

    /// Prepends the path of the part of the object that has the field.
    pub(crate) fn below(self, parent: FieldPath) -> Self {
        Self {
            field: parent.join(self.field),
            ..self
        }
    }

    fn of_serde(error: &serde_path_to_error::Error<serde_json::Error>) -> Self {
        let mut message = error.inner().to_string();

        // serde writes: unknown field `a`, expected one of `b`, `c`.
        let quoted: Vec<&str> = message.split('`').skip(1).step_by(2).collect();
        if message.starts_with("unknown ")
            && let Some((name, known)) = quoted.split_first()
            && let Some(similar) = nearest(name, known.iter().copied())
        {
            message = format!("{message}; did you mean {similar}?");
        }

        Self::new(error.path().into(), message)
    }
}

impl<V> fmt::Display for Finding<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.field.steps().is_empty() {
            f.write_str(&self.message)
        } else {
            write!(f, "{}: {}", self.field, self.message)
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Identified {
    metadata: Identity,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Identity {
    namespace: Option<String>,
    name: Option<String>,
}

#[derive(Deserialize)]
struct WithSpec<T> {
    spec: T,
}

impl<'a> Document<'a> {
    /// An object of the API server, whose namespace and name are `key`.
    pub fn from_json(key: ObjectKey, json: &'a str) -> Self {
        Self {
            key,
            body: Body::Json(json, OnceCell::new()),
            cluster_domain: ClusterDomain::default(),
        }
    }

    /// An object of a file.
    ///
    /// # Errors
    /// When its namespace or name is no text.
    pub fn from_value(value: &'a Value) -> Result<Self, Finding> {
        let mut document = Self {
            key: ObjectKey::default(),
            body: Body::Value(value),
            cluster_domain: ClusterDomain::default(),
        };

        let Identified { metadata } = document.parse()?;
        let text = |text: Option<String>| text.unwrap_or_default().into();
        document.key = ObjectKey {
            namespace: text(metadata.namespace),
            name: text(metadata.name),
        };
        Ok(document)
    }

    /// Its namespace and name. Either may be empty until [`decode`](crate::decode) has checked
    /// them.
    pub fn key(&self) -> &ObjectKey {
        &self.key
    }

    /// Deserializes the whole object. Its type must have only the fields that are needed.
    ///
    /// # Errors
    /// With the field that does not fit the type.
    pub fn parse<T: DeserializeOwned>(&self) -> Result<T, Finding> {
        serde_path_to_error::deserialize(self.tree()?).map_err(|error| Finding::of_serde(&error))
    }

    pub(crate) fn tree(&self) -> Result<&Value, Finding> {
        match &self.body {
            Body::Value(value) => Ok(value),
            Body::Json(json, tree) => {
                let tree = tree.get_or_init(|| serde_json::from_str(json));
                tree.as_ref()
                    .map_err(|error| Finding::new(FieldPath::default(), error.to_string()))
            }
        }
    }

    /// A document with the same namespace and name, and other contents.
    pub(crate) fn with_tree<'b>(&self, tree: &'b Value) -> Document<'b> {
        Document {
            key: self.key.clone(),
            body: Body::Value(tree),
            cluster_domain: self.cluster_domain.clone(),
        }
    }

    /// As [`parse`](Self::parse), but without a tree, for kinds that change often. It compiles a
    /// second deserializer for `T`.
    ///
    /// # Errors
    /// As [`parse`](Self::parse).
    pub fn parse_fast<T: DeserializeOwned>(&self) -> Result<T, Finding> {
        match self.body {
            Body::Json(json, _) => serde_json::from_str(json).or_else(|_| self.parse()),
            Body::Value(_) => self.parse(),
        }
    }

    /// Deserializes `spec`. If it is optional, `T` is an `Option`.
    ///
    /// # Errors
    /// As [`parse`](Self::parse).
    pub fn spec<T: DeserializeOwned>(&self) -> Result<T, Finding> {
        self.parse().map(|WithSpec { spec }| spec)
    }

    /// Sets the domain in which hosts name the Services of the cluster, beside `cluster.local`.
    #[must_use]
    pub fn with_cluster_domain(mut self, cluster_domain: &ClusterDomain) -> Self {
        self.cluster_domain = cluster_domain.clone();
        self
    }

    pub(crate) fn cluster_domain(&self) -> &ClusterDomain {
        &self.cluster_domain
    }

    /// Uses the namespace `default` if the object names none, as `kubectl` does.
    #[must_use]
    pub fn with_default_namespace(mut self) -> Self {
        if self.key.namespace.is_empty() {
            self.key.namespace = DEFAULT_NAMESPACE.into();
        }
        self
    }

    /// Rejects unknown fields of the map at `path` in a file: a misspelt `annotations` would
    /// otherwise be ignored. Objects of the API server pass, because it has validated them and may
    /// know more fields.
    ///
    /// # Errors
    /// With the first unknown field.
    pub fn only_fields(&self, path: &[&str], known: &[&str]) -> Result<(), Finding> {
        let Body::Value(value) = self.body else {
            return Ok(());
        };

        let map = path
            .iter()
            .try_fold(value, |value, key| value.get(key))
            .and_then(Value::as_object);

        match map
            .into_iter()
            .flatten()
            .find(|(key, _)| !known.contains(&key.as_str()))
        {
            None => Ok(()),
            Some((key, _)) => Err(Finding::new(
                FieldPath::of(path).key(key),
                checks::unknown_field(key, known),
            )),
        }
    }

    /// `metadata.namespace`.
    ///
    /// # Errors
    /// When it is missing or invalid.
    pub fn namespace(&self) -> Result<Namespace, Finding> {
        checked("namespace", &self.key.namespace)
    }

    /// `metadata.name` as an id.
    ///
    /// # Errors
    /// When it is missing or invalid.
    pub fn name<T: FromStr<Err = InvalidId>>(&self) -> Result<T, Finding> {
        checked("name", &self.key.name)
    }

    /// The service that the object belongs to by its namespace and name.
    ///
    /// # Errors
    /// When no Service can have them.
    pub fn service_id(&self) -> Result<ServiceId, Finding> {
        Ok(ServiceId {
            namespace: self.namespace()?,
            name: self.name()?,
        })
    }
}

fn checked<T: FromStr<Err = InvalidId>>(field: &str, text: &str) -> Result<T, Finding> {
    checks::id(
        (!text.is_empty()).then_some(text),
        FieldPath::of(&["metadata", field]),
    )
}
