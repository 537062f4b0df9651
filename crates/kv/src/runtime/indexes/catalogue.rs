//! The definitions of the indexes and their aliases. A record's name is the number of the database, and then the name.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;

use search::Definition;

use super::document::is_path;
use crate::runtime::WriteContext;
use crate::system::{System, tables};
use crate::work::meter;

/// The name of an index or an alias, with its database.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct IndexName(Vec<u8>);

impl IndexName {
    pub(crate) fn new(database: u8, name: &[u8]) -> IndexName {
        IndexName([&[database], name].concat())
    }

    pub(crate) fn database(&self) -> u8 {
        self.0[0]
    }

    pub(crate) fn name(&self) -> &[u8] {
        &self.0[1..]
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

#[derive(Debug, Default)]
pub(crate) struct Catalogue {
    /// Each definition with its record.
    definitions: BTreeMap<IndexName, (Arc<Definition>, Vec<u8>)>,
    aliases: BTreeMap<IndexName, IndexName>,
    /// True if the workers have not seen a change of the definitions.
    pub(super) is_changed: Cell<bool>,
}

impl Catalogue {
    /// Reads the tables. An unchanged definition stays the same object, so its index is not built again.
    pub(crate) fn reload(&mut self, system: System<'_>) {
        let mut old = std::mem::take(self);
        let records = tables::INDEXES.entries(system);
        for (name, record) in records.filter_map(|(_, it)| tables::INDEXES.record(it)) {
            let name = IndexName(name.to_vec());
            let kept = old.definitions.remove(&name).filter(|it| it.1 == record);
            let decode = || meter::free(|| decode_definition(&record)).map(Arc::new);
            if let Some(definition) = kept.map(|it| it.0).or_else(decode) {
                self.definitions.insert(name, (definition, record));
            }
        }
        let records = tables::INDEX_ALIASES.entries(system);
        for (alias, name) in records.filter_map(|(_, it)| tables::INDEX_ALIASES.record(it)) {
            self.aliases
                .insert(IndexName(alias.to_vec()), IndexName(name));
        }
        self.is_changed.set(true);
    }

    /// Finds an index by its name or an alias.
    pub(crate) fn find(&self, name: &IndexName) -> Option<(&IndexName, &Arc<Definition>)> {
        let name = self.aliases.get(name).unwrap_or(name);
        let (name, (definition, _)) = self.definitions.get_key_value(name)?;
        Some((name, definition))
    }

    pub(crate) fn record_bytes(&self, name: &IndexName) -> usize {
        self.definitions.get(name).map_or(0, |it| it.1.len())
    }

    /// Returns the size of all records. It charges for the pass over them.
    pub(crate) fn total_bytes(&self) -> usize {
        meter::charge(self.definitions.len() / 4);
        self.definitions.values().map(|it| it.1.len()).sum()
    }

    /// Returns the stored form of a definition that [`Catalogue::find`] has found.
    pub(crate) fn record(&self, name: &IndexName) -> &[u8] {
        &self.definitions[name].1
    }

    pub(crate) fn is_alias(&self, name: &IndexName) -> bool {
        self.aliases.contains_key(name)
    }

    pub(crate) fn definitions(
        &self,
    ) -> impl ExactSizeIterator<Item = (&IndexName, &Arc<Definition>)> {
        self.definitions.iter().map(|(name, it)| (name, &it.0))
    }

    /// Returns each alias with its index.
    pub(crate) fn aliases(&self) -> impl ExactSizeIterator<Item = (&IndexName, &IndexName)> {
        self.aliases.iter()
    }
}

/// An undo reloads the catalogue.
impl WriteContext<'_> {
    /// Stores a definition, with the record that [`encode_definition`] has made of it.
    pub(crate) fn put_index(&mut self, name: IndexName, definition: Definition, record: Vec<u8>) {
        self.put(&tables::INDEXES, name.as_bytes(), &record);
        let catalogue = &mut self.state_mut().indexes.catalogue;
        (catalogue.definitions).insert(name, (Arc::new(definition), record));
        catalogue.is_changed.set(true);
    }

    /// Removes the indexes that `selects` accepts, with their aliases.
    pub(crate) fn drop_indexes(&mut self, selects: impl Fn(&IndexName) -> bool) {
        let catalogue = &self.state().indexes.catalogue;
        let aliases = catalogue.aliases.iter().filter(|(_, name)| selects(name));
        let aliases = Vec::from_iter(aliases.map(|(alias, _)| alias.clone()));
        let names = Vec::from_iter(
            catalogue
                .definitions
                .keys()
                .filter(|it| selects(it))
                .cloned(),
        );
        for alias in aliases {
            self.set_alias(alias, None);
        }
        for name in names {
            self.delete(&tables::INDEXES, name.as_bytes());
            let catalogue = &mut self.state_mut().indexes.catalogue;
            catalogue.definitions.remove(&name);
            catalogue.is_changed.set(true);
        }
    }

    /// Removes the indexes of one database, or of all, after a flush. Among shards only the first may change them.
    pub(crate) fn drop_flushed_indexes(&mut self, database: Option<u8>) {
        let shards = self.state().shards();
        if !shards.is_sharded() || shards.orders_changes() {
            self.drop_indexes(|it| database.is_none_or(|number| it.database() == number));
        }
    }

    pub(crate) fn set_alias(&mut self, alias: IndexName, index: Option<IndexName>) {
        match index {
            Some(index) => {
                self.put(&tables::INDEX_ALIASES, alias.as_bytes(), index.as_bytes());
                (self.state_mut().indexes.catalogue.aliases).insert(alias, index);
            }
            None => {
                self.delete(&tables::INDEX_ALIASES, alias.as_bytes());
                self.state_mut().indexes.catalogue.aliases.remove(&alias);
            }
        }
    }
}

/// Returns the arguments of a definition's FT.CREATE, in Borsh.
pub(crate) fn encode_definition(definition: &Definition) -> Vec<u8> {
    borsh::to_vec(&definition.to_args()).expect("a vector takes all bytes")
}

pub(super) fn decode_definition(record: &[u8]) -> Option<Definition> {
    let args: Vec<Vec<u8>> = borsh::from_slice(record).ok()?;
    Definition::parse(&Vec::from_iter(args.iter().map(Vec::as_slice)), is_path).ok()
}
