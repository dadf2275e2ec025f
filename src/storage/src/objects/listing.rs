//! Listings of objects and directories. A remote store is listed page by page, and each page has its own deadline and retries, so
//! a listing may be of any length.

use super::remote::RemoteStore;
use super::{ObjectInfo, Objects, Store};
use object_store::ListResult;
use object_store::list::{PaginatedListOptions, PaginatedListResult};
use object_store::path::Path as StorePath;
use quiver_base::{Result, SqlState};

impl Objects {
    /// Lists the objects under the directory `prefix`, sorted by path. An empty prefix lists all objects.
    pub fn list(&self, prefix: &str) -> Result<Vec<ObjectInfo>> {
        self.list_after(prefix, None)
    }

    /// As [`Objects::list`], but only the objects whose path sorts after `after`. A remote store does not send the others.
    pub fn list_after(&self, prefix: &str, after: Option<&str>) -> Result<Vec<ObjectInfo>> {
        let mut found = match &self.store {
            Store::Local(store) => store.list(prefix)?,
            Store::Remote(store) => store.list(prefix, after)?,
        };
        found.retain(|object| after.is_none_or(|after| object.path.as_str() > after));
        found.sort_by(|a, b| a.path.cmp(&b.path));
        Ok(found)
    }

    /// The sorted names of the directories directly below `prefix`. Their contents are not read.
    pub fn list_directories(&self, prefix: &str) -> Result<Vec<String>> {
        let mut found = match &self.store {
            Store::Local(store) => store.list_directories(prefix)?,
            Store::Remote(store) => store.list_directories(prefix)?,
        };
        found.sort_unstable();
        found.dedup();
        Ok(found)
    }
}

impl RemoteStore {
    fn list(&self, prefix: &str, after: Option<&str>) -> Result<Vec<ObjectInfo>> {
        let list = |offset| {
            let mut found = Vec::new();
            self.each_page(prefix, PaginatedListOptions { offset, ..Default::default() }, |page| {
                found.extend(page.objects.into_iter().filter_map(|meta| {
                    Some(ObjectInfo { path: self.own_path(&meta.location)?, bytes: meta.size })
                }));
            })?;
            Ok(found)
        };
        let listed: Result<_> = list(after.map(|after| self.store_path(after).to_string()));
        match listed {
            // Some stores, such as S3 Express, cannot start in the middle of a listing.
            Err(error)
                if after.is_some()
                    && matches!(error.state(), SqlState::IO_ERROR | SqlState::FEATURE_NOT_SUPPORTED) =>
            {
                list(None)
            }
            listed => listed,
        }
    }

    fn list_directories(&self, prefix: &str) -> Result<Vec<String>> {
        let mut found = Vec::new();
        let options = PaginatedListOptions { delimiter: Some("/".into()), ..Default::default() };
        self.each_page(prefix, options, |page| {
            let paths = page.common_prefixes.iter().filter_map(|directory| self.own_path(directory));
            found.extend(paths.filter_map(|path| path.rsplit('/').next().map(str::to_owned)));
        })?;
        Ok(found)
    }

    /// Whether the store has any object under its prefix.
    pub(super) fn has_objects(&self) -> Result<bool> {
        self.has_key_beginning_with(directory_key(&self.store_path("")))
    }

    /// Whether the bucket has a key that begins with this text. Keys are compared as text, not by directories.
    pub(super) fn has_key_beginning_with(&self, beginning: String) -> Result<bool> {
        let options = PaginatedListOptions { max_keys: Some(1), ..Default::default() };
        let page = self.page("", beginning, options)?;
        Ok(!page.result.objects.is_empty() || page.page_token.is_some())
    }

    fn each_page(
        &self,
        prefix: &str,
        mut options: PaginatedListOptions,
        mut take: impl FnMut(ListResult),
    ) -> Result<()> {
        loop {
            let page = self.page(prefix, directory_key(&self.store_path(prefix)), options.clone())?;
            take(page.result);
            match page.page_token.filter(|token| !token.is_empty()) {
                Some(token) => options.page_token = Some(token),
                None => return Ok(()),
            }
        }
    }

    /// Requests one page of the keys that begin with `beginning`. Errors name `prefix`.
    fn page(
        &self,
        prefix: &str,
        beginning: String,
        options: PaginatedListOptions,
    ) -> Result<PaginatedListResult> {
        self.ask(self.asking("listing", prefix), move |store, _| {
            let (beginning, options) = (beginning.clone(), options.clone());
            async move {
                store.list_paginated(Some(beginning.as_str()).filter(|it| !it.is_empty()), options).await
            }
        })
    }
}

/// The text that the keys in a directory begin with.
fn directory_key(directory: &StorePath) -> String {
    if directory.as_ref().is_empty() { String::new() } else { format!("{directory}/") }
}
