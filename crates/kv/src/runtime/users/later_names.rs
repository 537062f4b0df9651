//! Names that rules may use beside those of our commands: commands and categories of Redis 8 and Valkey 9.
//!
//! Such a rule has no effect until Quorate gains the command, and then it holds. Every member must read the rules
//! in the log alike, so these lists grow only with a new feature level, and never shrink.

use std::collections::BTreeSet;
use std::sync::LazyLock;

const CATEGORIES: &str =
    "@array @bloom @cms @cuckoo @json @ratelimit @search @tdigest @timeseries @topk";

const COMMANDS: &str = "\
    arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget \
    armset arnext arop arring arscan arseek arset backup backup|abort backup|cleanup backup|help \
    backup|list backup|seal backup|start backup|status bless bless|clear bless|get bless|help \
    bless|scan bless|set client|import-source clusterscan cluster|cancelslotmigrations \
    cluster|flushslot cluster|getslotmigrations cluster|migrateslots cluster|migration \
    cluster|slot-stats cluster|syncslots commandlog commandlog|get commandlog|help commandlog|len \
    commandlog|reset delex digest gcra gcrasetvalue hotkeys hotkeys|get hotkeys|help hotkeys|reset \
    hotkeys|start hotkeys|stop replconf restore-asking script|debug script|show sentinel \
    sentinel|ckquorum sentinel|config sentinel|debug sentinel|failover sentinel|flushconfig \
    sentinel|get-master-addr-by-name sentinel|get-primary-addr-by-name sentinel|help \
    sentinel|info-cache sentinel|is-master-down-by-addr sentinel|is-primary-down-by-addr \
    sentinel|master sentinel|masters sentinel|monitor sentinel|myid sentinel|pending-scripts \
    sentinel|primaries sentinel|primary sentinel|remove sentinel|replicas sentinel|reset \
    sentinel|sentinels sentinel|set sentinel|simulate-failure sentinel|slaves sflush stralgo \
    trimslots vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember vrange vrem \
    vsetattr vsim xackdel xcfgset xdelex xidmprecord xnack";

/// The commands of the modules that come with Redis 8 or Valkey.
const MODULE_COMMANDS: &str = "\
    bf.add bf.card bf.debug bf.exists bf.info bf.insert bf.load bf.loadchunk bf.madd bf.mexists \
    bf.reserve bf.scandump cf.add cf.addnx cf.compact cf.count cf.debug cf.del cf.exists cf.info \
    cf.insert cf.insertnx cf.loadchunk cf.mexists cf.reserve cf.scandump cms.incrby cms.info \
    cms.initbydim cms.initbyprob cms.merge cms.query ft._aliasaddifnx ft._aliasdelifx \
    ft._alterifnx ft._createifnx ft._debug ft._dropifx ft._dropindexifx ft._list ft.add \
    ft.aggregate ft.aliasadd ft.aliasdel ft.aliasupdate ft.alter ft.config ft.config|get \
    ft.config|help ft.config|set ft.create ft.cursor ft.cursor|del ft.cursor|gc ft.cursor|profile \
    ft.cursor|read ft.del ft.dictadd ft.dictdel ft.dictdump ft.drop ft.dropindex ft.explain \
    ft.explaincli ft.get ft.hybrid ft.info ft.mget ft.profile ft.search ft.spellcheck ft.sugadd \
    ft.sugdel ft.sugget ft.suglen ft.synadd ft.syndump ft.synupdate ft.tagvals json.arrappend \
    json.arrindex json.arrinsert json.arrlen json.arrpop json.arrtrim json.clear json.debug \
    json.del json.forget json.get json.merge json.mget json.mset json.numincrby json.nummultby \
    json.numpowby json.objkeys json.objlen json.resp json.set json.strappend json.strlen \
    json.toggle json.type search.clusterinfo search.clusterrefresh search.clusterset tdigest.add \
    tdigest.byrank tdigest.byrevrank tdigest.cdf tdigest.create tdigest.info tdigest.max \
    tdigest.merge tdigest.min tdigest.quantile tdigest.rank tdigest.reset tdigest.revrank \
    tdigest.trimmed_mean timeseries.clusterset timeseries.refreshcluster topk.add topk.count \
    topk.incrby topk.info topk.list topk.query topk.reserve ts.add ts.alter ts.create \
    ts.createrule ts.decrby ts.del ts.deleterule ts.get ts.incrby ts.info ts.madd ts.mget \
    ts.mrange ts.mrevrange ts.queryindex ts.range ts.revrange";

/// The subcommands of QUORATE in release 0.2.0. All others are later.
const EARLY_SUBCOMMANDS: &str =
    "add-node backup demote help join members promote remove-node replace set transfer upload";

/// Returns true if Redis or Valkey has this name, and release 0.2.0 does not.
pub(super) fn is_listed(name: &[u8]) -> bool {
    static NAMES: LazyLock<BTreeSet<&[u8]>> = LazyLock::new(|| {
        let lists = [CATEGORIES, COMMANDS, MODULE_COMMANDS].into_iter();
        lists
            .flat_map(|list| list.split(' '))
            .map(str::as_bytes)
            .collect()
    });
    NAMES.contains(&name.to_ascii_lowercase()[..])
}

/// Returns true if release 0.2.0 refuses this name, although this release may accept it.
pub(crate) fn is_later(name: &[u8]) -> bool {
    let mut parts = name.splitn(2, |&byte| byte == b'|');
    let command = parts.next().unwrap_or_default();
    match parts.next() {
        Some(subcommand) if command.eq_ignore_ascii_case(b"quorate") => {
            !contains(EARLY_SUBCOMMANDS, subcommand)
        }
        _ => is_listed(name) || is_listed(command),
    }
}

fn contains(list: &str, name: &[u8]) -> bool {
    list.split(' ')
        .any(|known| known.as_bytes().eq_ignore_ascii_case(name))
}
