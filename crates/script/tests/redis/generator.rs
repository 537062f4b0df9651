//! Small Lua programs from a seed.
//!
//! Each statement runs in a `pcall` of its own, and its result or error is appended to the output.
//! So one program compares many values and error texts.

/// Numbers, texts and other values that programs begin with. They are variables, because PUC Lua
/// folds constants and then confuses 0 and -0.
const VALUES: [(&str, &str); 30] = [
    ("zero", "0"),
    ("one", "1"),
    ("two", "2"),
    ("seven", "7"),
    ("minus", "-3"),
    ("half", "0.5"),
    ("tenth", "0.1"),
    ("large", "123456789012"),
    ("huge", "1e300"),
    ("limit", "9007199254740993"),
    ("infinite", "math.huge"),
    ("empty", "''"),
    ("letter", "'a'"),
    ("digits", "'10'"),
    ("hexadecimal", "'0x1F'"),
    ("padded", "' 5 '"),
    ("exponent", "'1e2'"),
    ("words", "'hello big world'"),
    ("binary", "'a\\0b\\255'"),
    ("pattern", "'(%w)(%w*)'"),
    ("format", "'%5.2f|%s|%d|%q'"),
    ("json", "'{\"a\":[1,2.5,null,\"x\"],\"b\":{}}'"),
    ("yes", "true"),
    ("no", "false"),
    ("none", "nil"),
    ("list", "{3, 1, 2, 'x'}"),
    ("map", "{a = 1, b = 'two', [10] = true}"),
    ("nested", "{1, {2, {3}}, k = {v = 4}}"),
    ("add", "function(a, b) return a + b end"),
    ("less", "function(a, b) return a < b end"),
];

/// Functions that take anything.
const FUNCTIONS: [&str; 88] = [
    "assert",
    "error",
    "getmetatable",
    "ipairs",
    "loadstring",
    "next",
    "pairs",
    "pcall",
    "rawequal",
    "rawget",
    "rawset",
    "select",
    "setmetatable",
    "tonumber",
    "text",
    "type",
    "unpack",
    "xpcall",
    "string.byte",
    "string.char",
    "string.find",
    "string.format",
    "string.gmatch",
    "string.gsub",
    "string.len",
    "string.lower",
    "string.match",
    "string.reverse",
    "string.sub",
    "string.upper",
    "table.concat",
    "table.foreach",
    "table.foreachi",
    "table.getn",
    "table.maxn",
    "table.remove",
    "table.sort",
    "math.abs",
    "math.ceil",
    "math.floor",
    "math.fmod",
    "math.frexp",
    "math.ldexp",
    "math.max",
    "math.min",
    "math.modf",
    "math.sqrt",
    "math.abs",
    "bit.arshift",
    "bit.band",
    "bit.bnot",
    "bit.bor",
    "bit.bswap",
    "bit.bxor",
    "bit.lshift",
    "bit.rol",
    "bit.ror",
    "bit.rshift",
    "bit.tobit",
    "bit.tohex",
    "cjson.decode",
    "cjson.encode",
    "cmsgpack.pack",
    "cmsgpack.unpack",
    "struct.pack",
    "struct.size",
    "struct.unpack",
    "redis.sha1hex",
    "redis.error_reply",
    "redis.status_reply",
    "redis.setresp",
    "redis.set_repl",
    "redis.log",
    "redis.acl_check_cmd",
    "redis.pcall",
    "redis.call",
    "coroutine.create",
    "coroutine.resume",
    "coroutine.status",
    "coroutine.wrap",
    "coroutine.yield",
    "coroutine.running",
    "table.setn",
    "math.deg",
    "math.rad",
    "math.mod",
    "string.gfind",
    "math.log10",
];

const OPERATORS: [&str; 16] = [
    "+", "-", "*", "/", "%", "^", "..", "==", "~=", "<", "<=", ">", ">=", "and", "or", "..",
];

const PATTERNS: [&str; 16] = [
    "%a+",
    "(%d+)",
    ".-b",
    "^h",
    "o$",
    "[%w_]*",
    "%s",
    "()",
    "(.)%1",
    "%b{}",
    "[^a-f]",
    "%f[%w]%w+",
    "x*",
    "%",
    "[a",
    "(",
];

/// Shows a value, and the contents of a table in the order in which `pairs` walks them.
const BEGIN: &str = "
local out = {}
local function show(value, depth)
  local kind = type(value)
  if kind == 'number' or kind == 'boolean' or kind == 'nil' then return tostring(value) end
  if kind == 'string' then return string.format('%q', value) end
  if kind ~= 'table' then return kind end
  if depth > 3 then return '...' end
  local parts = {}
  for key, item in next, value do
    parts[#parts + 1] = show(key, depth + 1) .. '=' .. show(item, depth + 1)
    if #parts > 20 then break end
  end
  return '{' .. table.concat(parts, ',') .. '}#' .. #value
end
local function text(value)
  if type(value) == 'string' or type(value) == 'number' then return tostring(value) end
  return type(value)
end
-- The order of keys that are tables or functions depends on addresses in PUC Lua.
local function key(value) return type(value) == 'number' and value or text(value) end
local function put(...)
  local parts = {}
  for index = 1, select('#', ...) do parts[index] = show((select(index, ...)), 0) end
  out[#out + 1] = table.concat(parts, ' ')
end
local function try(call) put(pcall(call)) end
";

pub(crate) struct Generator {
    state: u64,
}

impl Generator {
    pub(crate) fn new(seed: u64) -> Generator {
        Generator {
            state: seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1,
        }
    }

    /// A program, and the text of each statement in it.
    pub(crate) fn program(&mut self) -> (String, Vec<String>) {
        let statements: Vec<String> = (0..12).map(|_| self.statement(0)).collect();
        let mut program = BEGIN.to_owned();
        for (name, value) in VALUES {
            program += &format!("local {name} = {value}\n");
        }
        for statement in &statements {
            program += &format!("try(function() {statement} end)\n");
        }
        program += "return table.concat(out, '\\n')";
        (program, statements)
    }

    fn below(&mut self, limit: usize) -> usize {
        // xorshift64*
        self.state ^= self.state >> 12;
        self.state ^= self.state << 25;
        self.state ^= self.state >> 27;
        (self.state.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 33) as usize % limit
    }

    fn one_of(&mut self, all: &[&'static str]) -> &'static str {
        all[self.below(all.len())]
    }

    fn name(&mut self) -> &'static str {
        VALUES[self.below(VALUES.len())].0
    }

    fn statement(&mut self, depth: usize) -> String {
        let value = self.value(depth);
        match self.below(if depth > 2 { 5 } else { 12 }) {
            0..5 => format!("return {value}"),
            5 => {
                let (name, inner) = (self.name(), self.statement(depth + 1));
                format!("{name} = {value} {inner}")
            }
            6 => {
                let (table, key) = (
                    self.one_of(&["list", "map", "nested"]),
                    self.value(depth + 1),
                );
                format!("{table}[key({key})] = {value} return {table}")
            }
            7 => {
                let (inner, other) = (self.statement(depth + 1), self.statement(depth + 1));
                format!("if {value} then {inner} else {other} end")
            }
            8 => {
                let (last, item) = (self.below(6), self.value(depth + 1));
                format!("local r = {{}} for i = 1, {last} do r[i] = {item} end return r, {value}")
            }
            9 => {
                let item = self.value(depth + 1);
                format!(
                    "local r = {{}} for k, v in pairs({value}) do r[#r + 1] = {item} end return r"
                )
            }
            10 => {
                let inner = self.statement(depth + 1);
                format!("local function f(a, ...) {inner} end return f({value})")
            }
            _ => {
                let (times, inner) = (self.below(4), self.value(depth + 1));
                format!(
                    "local n, r = 0, {{}} while true do n = n + 1 r[n] = {inner} if n > {times} then break end end \
                     return r"
                )
            }
        }
    }

    /// An expression.
    fn value(&mut self, depth: usize) -> String {
        let deeper = depth + 1;
        match self.below(if depth > 3 { 3 } else { 16 }) {
            0..3 => self.name().to_owned(),
            3..6 => {
                let (left, right) = (self.value(deeper), self.value(deeper));
                match self.one_of(&OPERATORS) {
                    // Other powers differ in the last bit between libraries.
                    "^" => format!("({left} ^ two)"),
                    operator => format!("({left} {operator} {right})"),
                }
            }
            6 => format!("{}{}", self.one_of(&["#", "-", "not "]), self.name()),
            7 => format!("{}.{}", self.name(), self.one_of(&["a", "k", "b", "x"])),
            8 => {
                let key = self.value(deeper);
                format!("{}[{key}]", self.name())
            }
            9 => {
                let (first, second, key) =
                    (self.value(deeper), self.value(deeper), self.value(deeper));
                format!("{{{first}, {second}, k = {key}}}")
            }
            10 => {
                let (text, more) = (self.name(), self.value(deeper));
                let function = self.one_of(&["find", "match", "gsub", "gmatch"]);
                let pattern = match self.one_of(&PATTERNS) {
                    // This error has no source location if the library calls the iterator.
                    "(" if function == "gmatch" => "%a",
                    pattern => pattern,
                };
                format!("string.{function}({text}, '{pattern}', {more})")
            }
            11 => {
                let method = self.one_of(&["upper", "len", "sub", "byte", "rep", "nothing"]);
                format!("{}:{method}(2)", self.name())
            }
            _ => {
                let function = self.one_of(&FUNCTIONS);
                // Redis's own `pcall` reads beyond its arguments if there are none.
                let count = self.below(4).max(usize::from(function == "pcall"));
                let arguments: Vec<String> = (0..count).map(|_| self.value(deeper)).collect();
                format!("{function}({})", arguments.join(", "))
            }
        }
    }
}
