//! Follows the bookies' registrations, cookies and racks, and the restore key in the metadata store.
//!
//! A refresh reads the registrations that have changed, and then applies the result as a whole. If it
//! fails, the last result stays in use. Every client hears of every bookie, so the registrations are
//! listed only if more than single ones may have changed.

use std::collections::{BTreeMap, BTreeSet};

use hulse_bookkeeper_wire::recovery_keys::{cookies_path, restore_path};
use hulse_model::metadata::MetadataReply;
use hulse_model::paths::ledgers::{RACKS, READ_ONLY_NAME, read_only_bookies, writable_bookies};

use crate::bookies::{BookieIndex, Location, Mode};
use crate::context::{Caller, Context};

#[derive(Debug, Default)]
pub(crate) struct Discovery {
    /// Whether a refresh has ended, even with an error.
    has_run: bool,
    is_current: bool,
    replies_pending: usize,
    /// Why the last or the running refresh failed.
    error: Option<String>,
    /// The registrations to read next. With `None`, all are listed and the racks are read.
    due: Option<BTreeSet<String>>,
    /// The existing registrations by path.
    registered: BTreeMap<String, (BookieIndex, Mode)>,
    cookies: BTreeSet<BookieIndex>,
    racks: BTreeMap<String, Location>,
    /// The paths of the registrations that were read since their last change.
    known: BTreeSet<String>,
    /// Those that are being read because of a change.
    changed: BTreeSet<String>,
    /// The refreshes that have started.
    started: u64,
    /// The refreshes up to this number read every registration, changed or not.
    thorough_until: u64,
    /// The last one that has succeeded.
    succeeded: u64,
    is_restore_pending: bool,
}

impl Discovery {
    pub(crate) fn has_run(&self) -> bool {
        self.has_run
    }

    pub(crate) fn needs_refresh(&self) -> bool {
        !self.is_current && self.replies_pending == 0
    }

    pub(crate) fn error(&self) -> Option<&str> {
        self.error.as_deref()
    }

    pub(crate) fn is_restore_pending(&self) -> bool {
        self.is_restore_pending
    }

    /// The number of the last refresh that has succeeded.
    pub(crate) fn succeeded(&self) -> u64 {
        self.succeeded
    }

    /// Reads all registrations again without waiting for a change. Returns the number of the first
    /// refresh whose result is newer than this call.
    pub(crate) fn confirm(&mut self, ctx: &mut Context) -> u64 {
        self.thorough_until = self.started + 1;
        self.due = None;
        self.is_current = false;
        self.refresh(ctx);
        self.thorough_until
    }

    /// Handles a change of one path, or with `None` possible changes of any.
    pub(crate) fn on_changed(&mut self, ctx: &mut Context, path: Option<&str>) {
        match path {
            Some(path) => _ = self.known.remove(path),
            None => self.known.clear(),
        }
        match (&mut self.due, path) {
            (Some(due), Some(path))
                if registration(ctx, path).is_some() || cookie(ctx, path).is_some() =>
            {
                due.insert(path.to_owned());
            }
            _ => self.due = None,
        }
        self.is_current = false;
        self.refresh(ctx);
    }

    pub(crate) fn refresh(&mut self, ctx: &mut Context) {
        if !self.needs_refresh() {
            return;
        }
        self.is_current = true;
        self.error = None;
        self.changed.clear();
        self.started += 1;
        self.replies_pending = 1;
        ctx.get(Caller::Discovery, restore_path(&ctx.settings.ledgers_root));
        if let Some(due) = self.due.replace(BTreeSet::new()) {
            return due.into_iter().for_each(|path| self.read(ctx, path));
        }
        self.registered.clear();
        self.cookies.clear();
        self.replies_pending += 4;
        ctx.children(Caller::Discovery, cookies_path(&ctx.settings.ledgers_root));
        ctx.children(
            Caller::Discovery,
            writable_bookies(&ctx.settings.ledgers_root),
        );
        ctx.children(
            Caller::Discovery,
            read_only_bookies(&ctx.settings.ledgers_root),
        );
        ctx.get(Caller::Discovery, RACKS.to_owned());
    }

    pub(crate) fn on_reply(&mut self, ctx: &mut Context, reply: MetadataReply) {
        self.replies_pending -= 1;
        match reply {
            MetadataReply::Children {
                path,
                result: Ok(names),
                ..
            } => {
                self.on_listed(ctx, &path, &names);
            }
            MetadataReply::Got {
                path,
                result: Ok(found),
                ..
            } if path == RACKS => {
                match found.map_or(Ok(BTreeMap::new()), |(value, _)| parse_racks(&value)) {
                    Ok(racks) => self.racks = racks,
                    Err(error) => {
                        tracing::warn!("{RACKS} is invalid, racks are unchanged: {error}")
                    }
                }
            }
            MetadataReply::Got {
                path,
                result: Ok(found),
                ..
            } if path == restore_path(&ctx.settings.ledgers_root) => {
                self.is_restore_pending = found.is_some();
            }
            MetadataReply::Got {
                path,
                result: Ok(found),
                ..
            } if cookie(ctx, &path).is_some() => self.on_cookie(ctx, &path, found.is_some()),
            MetadataReply::Got {
                path,
                result: Ok(Some((value, _))),
                ..
            } => {
                if let Some(bookie) = self.on_found(ctx, &path) {
                    ctx.bookies[bookie].register(&value, self.changed.remove(&path));
                }
            }
            MetadataReply::Got {
                path,
                result: Ok(None),
                ..
            } => {
                // A listed bookie may be changing its mode, and must still count when identities are decided.
                if self.started > self.thorough_until {
                    self.registered.remove(&path);
                }
                self.known.remove(&path);
            }
            MetadataReply::Got {
                result: Err(error), ..
            }
            | MetadataReply::Children {
                result: Err(error), ..
            } => {
                self.error = Some(error.to_string());
            }
            _ => {}
        }
        if self.replies_pending > 0 {
            return;
        }
        self.has_run = true;
        if self.error.is_some() {
            // The timer starts the next attempt.
            self.is_current = false;
            self.due = None;
            self.known.clear();
        } else {
            self.succeeded = self.started;
            let mut modes = BTreeMap::new();
            for &(bookie, mode) in self.registered.values() {
                // A bookie that changes its mode briefly has both registrations.
                if mode == Mode::ReadOnly || !modes.contains_key(&bookie) {
                    modes.insert(bookie, mode);
                }
            }
            ctx.bookies.update(&modes, &self.cookies, &self.racks);
            self.refresh(ctx);
        }
    }

    fn on_listed(&mut self, ctx: &mut Context, parent: &str, names: &[String]) {
        for path in names.iter().map(|name| format!("{parent}/{name}")) {
            self.on_cookie(ctx, &path, true);
            if self.on_found(ctx, &path).is_some() {
                self.read(ctx, path);
            }
        }
    }

    /// Does nothing unless the key is a cookie.
    fn on_cookie(&mut self, ctx: &mut Context, path: &str, exists: bool) {
        let Some(id) = cookie(ctx, path) else {
            return;
        };
        let bookie = ctx.bookies.intern(id);
        if exists {
            self.cookies.insert(bookie);
        } else {
            self.cookies.remove(&bookie);
        }
    }

    /// Notes that a key exists. Returns the bookie if it is a registration.
    fn on_found(&mut self, ctx: &mut Context, path: &str) -> Option<BookieIndex> {
        let (id, mode) = registration(ctx, path)?;
        let bookie = ctx.bookies.intern(id);
        self.registered.insert(path.to_owned(), (bookie, mode));
        Some(bookie)
    }

    /// Reads a registration, unless it is known.
    fn read(&mut self, ctx: &mut Context, path: String) {
        let is_changed = self.known.insert(path.clone()) && self.changed.insert(path.clone());
        if is_changed || self.started <= self.thorough_until {
            self.replies_pending += 1;
            ctx.get(Caller::Discovery, path);
        }
    }
}

/// The bookie whose cookie a path is.
fn cookie<'a>(ctx: &Context, path: &'a str) -> Option<&'a str> {
    let (parent, id) = path.rsplit_once('/')?;
    (parent == cookies_path(&ctx.settings.ledgers_root)).then_some(id)
}

/// The bookie that a path registers, and in which mode.
fn registration<'a>(ctx: &Context, path: &'a str) -> Option<(&'a str, Mode)> {
    let (parent, id) = path.rsplit_once('/').filter(|it| it.1 != READ_ONLY_NAME)?;
    let root = &ctx.settings.ledgers_root;
    match parent == writable_bookies(root) {
        true => Some((id, Mode::Writable)),
        false => (parent == read_only_bookies(root)).then_some((id, Mode::ReadOnly)),
    }
}

/// Parses `{"<group>": {"<bookie>": {"rack": "<rack>"}}}` into the location of each bookie.
fn parse_racks(value: &[u8]) -> serde_json::Result<BTreeMap<String, Location>> {
    let groups: BTreeMap<String, BTreeMap<String, serde_json::Value>> = match value {
        [] => BTreeMap::new(),
        _ => serde_json::from_slice(value)?,
    };
    let mut locations = BTreeMap::<String, Location>::new();
    for (group, bookies) in groups {
        for (bookie, info) in bookies {
            let location = locations.entry(bookie).or_default();
            location.groups.push(group.clone());
            let rack = info["rack"]
                .as_str()
                .unwrap_or("")
                .trim()
                .trim_start_matches('/');
            if !rack.is_empty() {
                location.rack = Some(rack.to_owned());
            }
        }
    }
    Ok(locations)
}
