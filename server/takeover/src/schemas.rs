//! Schemas. Both sides store them alike, so they are only checked, and read and added for system topics.

use crate::change_log::{Plan, Step};
use crate::context::{Mode, Pass};
use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use hulse_events::SchemaData;
use hulse_model::name::url_encode;
use hulse_model::{TopicName, paths};
use hulse_schema_registry::formats::{Locator, StoredSchema, VersionLocation};

/// The protocol's `Schema.Type`.
const AVRO: i32 = 4;

fn id_of(topic: &TopicName) -> Result<String> {
    Ok(format!(
        "{}/{}",
        topic.namespace(),
        url_encode(TopicName::parse(topic.base())?.local())
    ))
}

async fn locator(pass: &Pass<'_>, id: &str) -> Result<(Option<Bytes>, Locator)> {
    let value = pass
        .cluster
        .metadata
        .get(&paths::schema(id))
        .await?
        .map(|it| it.0);
    let locator = value
        .as_ref()
        .map(Locator::decode)
        .transpose()
        .context("its schema")?;
    Ok((value, locator.unwrap_or_default()))
}

async fn version(pass: &Pass<'_>, at: &VersionLocation) -> Result<(Bytes, StoredSchema)> {
    let read = async {
        let body = pass.cluster.ledgers.entry(at.ledger, at.entry).await?;
        anyhow::Ok((body.clone(), StoredSchema::decode(&body)?))
    };
    read.await
        .with_context(|| format!("version {} of its schema", at.version))
}

/// The definition of a version of a topic's schema, or of the latest.
pub(crate) async fn definition(
    pass: &Pass<'_>,
    topic: &TopicName,
    number: Option<&[u8]>,
) -> Result<String> {
    let (_, locator) = locator(pass, &id_of(topic)?).await?;
    let found = locator
        .locations
        .iter()
        .rfind(|it| number.is_none_or(|number| number == it.version.to_be_bytes()));
    let (_, stored) = version(pass, found.context("its schema is missing")?).await?;
    Ok(String::from_utf8(
        stored.schema.context("its schema is deleted")?.data.into(),
    )?)
}

/// Plans that an Avro definition is the latest version of a topic's schema. Returns that version.
pub(crate) async fn register(
    pass: &Pass<'_>,
    topic: &TopicName,
    definition: &'static str,
    plan: &mut Plan,
) -> Result<Bytes> {
    let id = id_of(topic)?;
    let (old, mut locator) = locator(pass, &id).await?;
    let properties = [
        ("__alwaysAllowNull", "true"),
        ("__jsr310ConversionEnabled", "false"),
    ];
    let schema = SchemaData {
        kind: AVRO,
        data: Bytes::from_static(definition.trim_end().as_bytes()),
        properties: properties
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into(),
    };
    let mut writer = pass.create_ledger(None, false).await?;
    writer
        .append(StoredSchema::encode(
            &id,
            Some(&schema),
            pass.now.0,
            &locator,
        ))
        .await?;
    let number = locator.next_version();
    locator.locations.push(VersionLocation::new(
        number,
        writer.close().await?.ledger,
        &schema,
    ));
    plan.change(
        Step::Middle,
        paths::schema(&id),
        old,
        Some(locator.encode()),
    );
    Ok(Bytes::copy_from_slice(&number.to_be_bytes()))
}

/// Plans the removal of a topic's schema.
pub(crate) async fn set_aside(pass: &Pass<'_>, topic: &TopicName, plan: &mut Plan) -> Result<()> {
    let id = id_of(topic)?;
    let (old, locator) = locator(pass, &id).await?;
    plan.leave(locator.locations.iter().map(|it| it.ledger));
    plan.change(Step::Middle, paths::schema(&id), old, None);
    Ok(())
}

/// Checks that each version exists, and in a check that it is readable. Those with a password, which Pulsar
/// does not use for schemas, are copied.
pub(crate) async fn convert(pass: &Pass<'_>, id: &str) -> Result<Plan> {
    let ((old, mut locator), mut plan) = (locator(pass, id).await?, Plan::default());
    let ledgers = Vec::from_iter(locator.locations.iter().map(|it| it.ledger));
    let mut has_changed = false;
    for (at, stored) in locator
        .locations
        .iter_mut()
        .zip(pass.cluster.ledgers.describe(&ledgers).await?)
    {
        let Some(stored) = stored else {
            let text = "To go on without it, set autoSkipNonRecoverableData=true";
            ensure!(
                pass.broker().topics.skip_unreadable_entries,
                "version {} of its schema: ledger {} does not exist. {text}",
                at.version,
                at.ledger
            );
            continue;
        };
        if stored.has_password() {
            let mut writer = pass.create_ledger(None, false).await?;
            writer.append(version(pass, at).await?.0).await?;
            plan.leave([at.ledger]);
            (at.ledger, at.entry, has_changed) = (writer.close().await?.ledger, 0, true);
        } else if pass.mode == Mode::Check {
            version(pass, at).await?;
        }
    }
    if has_changed {
        plan.change(Step::Middle, paths::schema(id), old, Some(locator.encode()));
    }
    Ok(plan)
}
