//! Generates `src/generated` from `proto` in each crate that has proto files, and the page of
//! warnings. With `--check`, fails instead if one is out of date.
//!
//! The code is committed, so that no build waits for the generator.

mod pulsar;
mod warnings;

use anyhow::{Result, ensure};
use prost_build::Config;
use prost_types::DescriptorProto;
use prost_types::field_descriptor_proto::Label;
use std::path::Path;
use std::{env, fs};

type Generator = fn(proto: &Path, out: &Path) -> Result<()>;

const CRATES: [(&str, Generator); 4] = [
    ("wire/pulsar-wire", pulsar::generate),
    ("wire/bookkeeper-wire", bookkeeper),
    ("core/managed-ledger", managed_ledger),
    ("storage/remote-metadata", etcd),
];

fn main() -> Result<()> {
    let is_check = env::args().any(|argument| argument == "--check");
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    for (folder, generate) in CRATES {
        let fresh = tempfile::tempdir()?;
        generate(&root.join(folder).join("proto"), fresh.path())?;
        for file in fs::read_dir(&fresh)? {
            let file = file?;
            let committed = Path::new(folder)
                .join("src/generated")
                .join(file.file_name());
            update(&root, &committed, &fs::read(file.path())?, is_check)?;
        }
    }
    let page = warnings::page(&fs::read_to_string(root.join(warnings::PAGE))?)?;
    update(&root, Path::new(warnings::PAGE), page.as_bytes(), is_check)
}

fn update(root: &Path, committed: &Path, contents: &[u8], is_check: bool) -> Result<()> {
    if fs::read(root.join(committed)).ok().as_deref() != Some(contents) {
        ensure!(
            !is_check,
            "{} is out of date; run `cargo xtask generate`",
            committed.display()
        );
        fs::write(root.join(committed), contents)?;
    }
    Ok(())
}

fn bookkeeper(proto: &Path, out: &Path) -> Result<()> {
    let set = protox::compile(["DataFormats.proto"], [proto])?;
    Ok(Config::new().out_dir(out).compile_fds(set)?)
}

fn managed_ledger(proto: &Path, out: &Path) -> Result<()> {
    let mut set = protox::compile(["ManagedLedger.proto"], [proto])?;
    for file in &mut set.file {
        // prost-build 0.14.6 panics on source info that no longer matches the descriptors.
        file.source_code_info = None;
        file.message_type.iter_mut().for_each(make_optional);
    }
    Ok(Config::new().bytes(["."]).out_dir(out).compile_fds(set)?)
}

fn etcd(proto: &Path, out: &Path) -> Result<()> {
    let set = protox::compile(["etcd.proto"], [proto])?;
    Ok(Config::new().bytes(["."]).out_dir(out).compile_fds(set)?)
}

/// Makes `required` fields `optional`, which has the same encoding. Prost would silently fill an
/// absent required field with its default, so the crates check for presence themselves.
fn make_optional(message: &mut DescriptorProto) {
    for field in &mut message.field {
        if field.label() == Label::Required {
            field.set_label(Label::Optional);
        }
    }
    message.nested_type.iter_mut().for_each(make_optional);
}
