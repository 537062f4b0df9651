//! The replies of every command, in both syntaxes and both protocols.

use super::{call, check};
use crate::support::Replica;

#[test]
fn set_creates_replaces_and_adds() {
    check(
        r#"
        JSON.SET k $.a 1 => -ERR new objects must be created at the root
        JSON.SET k $ 1 XX => _
        JSON.SET k $ {"z":1,"a":[1,{"z":2}],"z":3} NX => +OK
        JSON.SET k . 1 NX => _
        JSON.GET k => {"z":3,"a":[1,{"z":2}]}
        JSON.SET k $.b true XX => _
        JSON.SET k .b true => +OK
        JSON.SET k b false NX => _
        JSON.SET k $['c·d'] null NX => +OK
        JSON.SET k $..z "x" => +OK
        JSON.SET k a[-2] 0.5 XX => +OK
        JSON.GET k => {"z":"x","a":[0.5,{"z":"x"}],"b":true,"c d":null}
        JSON.SET k $.no.x 1 => _
        JSON.SET k $.b.x 1 => _
        JSON.SET k $.a[0] 1 NX => _
        JSON.SET k $.a[2] 1 => -ERR array index out of range
        JSON.SET k $..no 1 => -Err wrong static path
        JSON.SET k $ 1 NX XX => -ERR syntax error
        JSON.SET k $..* [] => +OK
        JSON.GET k => {"z":[],"a":[],"b":[],"c d":[]}
        JSON.SET k $ [0.1,70000.5] FPHA fp32 => +OK
        JSON.SET k $ [0.1,70000.5] FPHA FP16 => -value out of range for F16
        JSON.SET k $ [0.1] FPHA FP8 => -ERR invalid FPHA type
        EXPIRE k 100 => :1
        JSON.SET k $ null => +OK
        TTL k => :100
        JSON.GET k => null
        "#,
    );
}

#[test]
fn numbers_and_strings_are_printed_as_redisjson_prints_them() {
    check(
        r#"
        JSON.SET k $ [1,1.0,-0,1e2,1E15,1e16,0.00001,1e-7,0.30000000000000004,5e-324] => +OK
        JSON.GET k => [1,1.0,-0.0,100.0,1000000000000000.0,1e16,0.00001,1e-7,0.30000000000000004,5e-324]
        JSON.SET k $ [-9223372036854775808,18446744073709551615,18446744073709551616] => +OK
        JSON.GET k => [-9223372036854775808,18446744073709551615,1.8446744073709552e19]
        JSON.TYPE k $[*] => *3 integer integer number => *1 *3 integer integer number
        JSON.SET k $ ·"\b\f\n\r\t\"\\\/\u0001\u00e9\ud83d\ude00é"· => +OK
        JSON.GET k => "\b\f\n\r\t\"\\/\u0001é😀é"
        JSON.STRLEN k => :17
        "#,
    );
}

#[test]
fn invalid_text_gets_the_error_of_serde_json() {
    let texts = r#"|nul|nulx|x|-|-x|1.|1.x|1e|01|1e999|1 2|[|[1|[1,|[1,]|[,]|[1 2]|[1}|{|{1}|{"a"|{"a"1}|{"a":|{"a":1|{"a":1,}|{"a":1]|"a|"\x"|"\ud800"|"\udc00"|"\ud800\u0041""#;
    let mut replica = Replica::new();
    for text in texts.split('|').chain(["[\n1,\n ?]"]) {
        let expected = serde_json::from_str::<serde_json::Value>(text).expect_err(text);
        let reply = call(&mut replica, &["JSON.SET", "k", "$", text]);
        assert_eq!(reply, format!("-{expected}"), "{text}");
    }
    let reply = replica.run_args(&[b"JSON.SET", b"k", b"$", b"\"\xff\""]);
    assert_eq!(reply, "-Couldn't parse as UTF-8 string|");
    assert_eq!(replica.run("EXISTS k"), ":0|");
}

#[test]
fn get_and_mget() {
    check(
        r#"
        JSON.GET k $ => _
        JSON.SET k $ {"a":[1,{}],"b":{"a":"x"}} => +OK
        JSON.GET k $ => [{"a":[1,{}],"b":{"a":"x"}}]
        JSON.GET k ..a => [1,{}]
        JSON.GET k NOESCAPE $..a => [[1,{}],"x"]
        JSON.GET k $.no => []
        JSON.GET k .no => -ERR Path does not exist
        JSON.GET k b.a .a[0] => {"b.a":"x",".a[0]":1}
        JSON.GET k b.a $.no => {"b.a":["x"],"$.no":[]}
        JSON.GET k b.a no => -ERR Path does not exist
        JSON.GET k INDENT > NEWLINE ~ SPACE · => {~>"a": [~>>1,~>>{}~>],~>"b": {~>>"a": "x"~>}~}
        JSON.GET k INDENT => -ERR wrong number of arguments for 'json.get' command
        JSON.GET k FORMAT EXPAND $.a $.b => -ERR FORMAT argument is not supported on RESP2 => *2 *1 *2 :1 %0 *1 %1 a x
        JSON.GET k FORMAT EXPAND1 $.a[*] => -ERR FORMAT… => *1 *2 :1 {}
        SET s v => +OK
        JSON.MGET k s no k $..a => *4 [[1,{}],"x"] _ _ [[1,{}],"x"]
        JSON.MGET k no b.a => *2 "x" _
        JSON.MGET k .no => *1 _
        "#,
    );
}

#[test]
fn paths() {
    check(
        r#"
        JSON.SET k $ {"n":[0,1,2,3,4],"o":{"a-b":1,"q'\"":2,"é":3,"0":4}} => +OK
        JSON.GET k $.n[1,-1,9,1] => [1,4,1]
        JSON.GET k $.n[-9] => [0]
        JSON.GET k $.n[1:3] => [1,2]
        JSON.GET k $.n[:-3] => [0,1]
        JSON.GET k $.n[-2:] => [3,4]
        JSON.GET k $.n[::2] => [0,2,4]
        JSON.GET k $.n[3:1] => []
        JSON.GET k $.n[1:99999999999999999999:99999999999999999999] => [1]
        JSON.GET k $.n.[·1·,·2·] => [1,2]
        JSON.GET k $.o.* => [1,2,3,4]
        JSON.GET k $.o['é',"no","a-b"] => [3,1]
        JSON.GET k $.o["q'\""] => [2]
        JSON.GET k $.o['q\'"'] => [2]
        JSON.GET k $.o.0 => [4]
        JSON.GET k $.o[0] => []
        JSON.GET k ["o"].a-b => 1
        JSON.GET k $..[0] => [0]
        JSON.SET k $ {"a":{"a":1,"b":[2]},"c":3} => +OK
        JSON.GET k $..* => [{"a":1,"b":[2]},3,1,[2],2]
        JSON.GET k $..*..* => [1,[2],2,2]
        JSON.GET k $. => -Error occurred at position 2, expected one of the following: <string>, '*'
        JSON.GET k $.a[ => -Error occurred at position 4…
        JSON.GET k $.a[::0] => -Error occurred…
        JSON.GET k $['a => -Error occurred…
        JSON.GET k $.a] => -Error occurred…
        JSON.GET k $.a[?(@.b·==)] => -Error occurred…
        "#,
    );
}

#[test]
fn filters() {
    check(
        r#"
        JSON.SET k $ {"max":2,"re":"^b","l":[{"i":1,"s":"Ab1","t":[1,5]},{"i":2.0,"s":"b","t":[1,5],"x":null},{"i":3,"x":true}]} => +OK
        JSON.GET k $.l[?(@.i==2)].s => ["b"]
        JSON.GET k $.l[?@.i!=2].i => [1,3]
        JSON.GET k $.l[?(@.s!='b')].i => [1,3]
        JSON.GET k $.l[?(@.i·<·$.max)].i => [1]
        JSON.GET k $.l[?(@.i<=2.0)].i => [1,2.0]
        JSON.GET k $.l[?(1.5>@.i)].i => [1]
        JSON.GET k $.l[?(@.s>="a")].i => [2.0]
        JSON.GET k $.l[?(@.s>1)].i => []
        JSON.GET k $.l[?(@.x)].i => [2.0,3]
        JSON.GET k $.l[?(@.x==null)].i => [2.0]
        JSON.GET k $.l[?(@.i==1||@.i>1&&@.x==true)].i => [1,3]
        JSON.GET k $.l[?((@.i==1||@.i>1)&&@.x==true)].i => [3]
        JSON.GET k $.l[?(@.t[*]>4)].i => [1,2.0]
        JSON.GET k $.l[?(@.t[?(@>4)])].i => [1,2.0]
        JSON.GET k $.l[?(@.t==$.l[0].t)].i => [1,2.0]
        JSON.GET k $.l[?(@.s=~"(?i)^ab\\d{1,3}$")].i => [1]
        JSON.GET k $.l[?(@.s=~$.re)].i => [2.0]
        JSON.GET k $.l[?(@.s=~"[")].i => []
        JSON.GET k $..[?(@==5)] => [5,5]
        JSON.DEL k $.l[?(@.i<3)] => :2
        JSON.GET k l => [{"i":3,"x":true}]
        "#,
    );
}

#[test]
fn mset_and_merge() {
    check(
        r#"
        JSON.MSET a $ {} b . [1] a $.x 2 b $.no 3 => +OK
        JSON.MSET a $.x 3 c $.x 1 => -ERR new objects must be created at the root
        JSON.MSET a $.x 3 b $ ? => -expected value at line 1 column 1
        JSON.MSET a $.x 3 b => -ERR wrong number of arguments for 'json.mset' command
        JSON.MGET a b c . => *3 {"x":2} [1] _
        JSON.MERGE m $.a 1 => -ERR new objects must be created at the root
        JSON.MERGE m $ {"a":{"b":1,"c":2},"d":[1],"n":null} => +OK
        JSON.MERGE m . {"a":{"b":null,"e":{"f":null,"g":1}},"d":{"h":[null]},"no":null} => +OK
        JSON.GET m => {"a":{"c":2,"e":{"g":1}},"d":{"h":[null]},"n":null}
        JSON.MERGE m $.*.e 5 => +OK
        JSON.MERGE m $.new {"x":1} => +OK
        JSON.MERGE m $.no.x 1 => _
        JSON.GET m a new => {"a":{"c":2,"e":5},"new":{"x":1}}
        "#,
    );
}

#[test]
fn del_and_clear() {
    check(
        r#"
        JSON.DEL k => :0
        JSON.CLEAR k => -ERR could not perform this operation on a key that doesn't exist
        JSON.SET k $ {"a":{"a":1},"l":[0,1,2,{"a":3},4],"s":"x","f":0.5,"z":0} => +OK
        JSON.DEL k $..a => :2
        JSON.FORGET k .l[0,2,0] => :2
        JSON.DEL k $.no => :0
        JSON.GET k l => [1,{},4]
        JSON.CLEAR k $..* => :2
        JSON.GET k => {"z":0,"l":[],"s":"x","f":0}
        JSON.CLEAR k => :1
        JSON.GET k => {}
        JSON.DEL k $.* => :0
        JSON.DEL k $ => :1
        JSON.SET k $ [1] => +OK
        JSON.DEL k $[0] => :1
        EXISTS k => :0
        "#,
    );
}

#[test]
fn numbers_booleans_and_strings() {
    check(
        r#"
        JSON.NUMINCRBY k $ 1 => -ERR could not perform…
        JSON.SET k $ {"i":2,"f":1.5,"s":"é","b":true} => +OK
        JSON.NUMINCRBY k $.* 1 => [3,2.5,null,null] => *4 :3 ,2.5 _ _
        JSON.NUMMULTBY k .* 2 => 5.0 => *4 :6 ,5 _ _
        JSON.NUMPOWBY k i 2 => 36 => *1 :36
        JSON.NUMPOWBY k $.i 0.5 => [6.0] => *1 ,6
        JSON.NUMINCRBY k $.no 1 => [] => *0
        JSON.NUMINCRBY k s 1 => -ERR Path does not exist or does not contains a number => *1 _
        JSON.NUMINCRBY k i "1" => -bad input number
        JSON.NUMMULTBY k i 1e308 => -ERR result is not a number
        JSON.TOGGLE k $['b','s','b'] => *3 :0 _ :1
        JSON.TOGGLE k b => false
        JSON.TOGGLE k s => -ERR Path does not exist or not a bool
        JSON.STRAPPEND k $.* "a·long·text·here" => *4 _ _ :18 _
        JSON.STRAPPEND k s "!" => :19
        JSON.STRAPPEND k "!" => -ERR Path does not exist or not a string
        JSON.STRAPPEND k s 1 => -WRONGTYPE wrong type of path value - expected string
        JSON.GET k => {"i":6.0,"f":5.0,"s":"éa long text here!","b":false}
        JSON.SET k $ [1,18446744073709551615] => +OK
        JSON.NUMINCRBY k $[*] 1 => -ERR numeric overflow
        JSON.GET k => [1,18446744073709551615]
        "#,
    );
}

#[test]
fn arrays() {
    check(
        r#"
        JSON.ARRAPPEND k $ 1 => -ERR could not perform…
        JSON.SET k $ {"a":[[1]],"b":1} => +OK
        JSON.ARRAPPEND k $.* 2 "x" => *2 :3 _
        JSON.ARRAPPEND k a null => :4
        JSON.ARRAPPEND k b 1 => -ERR Path does not exist or not an array
        JSON.ARRAPPEND k a => -ERR wrong number…
        JSON.ARRINSERT k $..* 0 7 8 => *7 :6 _ :3 _ _ _ _
        JSON.ARRINSERT k a -1 2.0 {"p":1,"q":2} => :8
        JSON.ARRINSERT k a 9 1 => -ERR index out of bounds
        JSON.ARRINSERT k a x 1 => -Couldn't parse as integer
        JSON.GET k a => [7,8,[7,8,1],2,"x",2.0,{"p":1,"q":2},null]
        JSON.ARRINDEX k $.* 2.0 => *2 :5 _
        JSON.ARRINDEX k a {"q":2,"p":1} => :6
        JSON.ARRINDEX k a 2 4 => :-1
        JSON.ARRINDEX k a 2 -5 0 => :3
        JSON.ARRINDEX k a null 0 -1 => :-1
        JSON.ARRINDEX k b 1 => -WRONGTYPE wrong type of path value - expected array
        JSON.ARRINDEX no $ 1 => -ERR Path does not exist
        JSON.ARRPOP k $.* => *2 null _
        JSON.ARRPOP k a 99 => {"p":1,"q":2}
        JSON.ARRPOP k FORMAT EXPAND $.a 2 => *1 *3 :7 :8 :1
        JSON.ARRPOP k => -ERR Path does not exist or not an array
        JSON.ARRTRIM k $.* 1 -2 => *2 :3 _
        JSON.GET k a => [8,2,"x"]
        JSON.ARRTRIM k a -9 99 => :3
        JSON.ARRTRIM k a 3 99 => :0
        JSON.ARRPOP k a => _
        JSON.ARRPOP k $.a => *1 _
        "#,
    );
}

#[test]
fn reads_that_describe_values() {
    check(
        r#"
        JSON.SET k $ {"s":"é","a":[1.5,true,null],"o":{"z":1,"y":{}}} => +OK
        JSON.TYPE k => object => *1 object
        JSON.TYPE k $.a[*] => *3 number boolean null => *1 *3 number boolean null
        JSON.TYPE k .no => _ => *1 _
        JSON.TYPE no $ => _ => *1 _
        JSON.STRLEN k $.* => *3 :2 _ _
        JSON.STRLEN k s => :2
        JSON.STRLEN k a => -WRONGTYPE wrong type of path value - expected string
        JSON.STRLEN no => _
        JSON.STRLEN no $ => -ERR could not perform…
        JSON.ARRLEN k $.* => *3 _ :3 _
        JSON.ARRLEN k a => :3
        JSON.ARRLEN k => -ERR Path does not exist or not an array
        JSON.ARRLEN k .no => -ERR Path does not exist
        JSON.OBJLEN k $.* => *3 _ _ :2
        JSON.OBJLEN k => :3
        JSON.OBJLEN k .no => _
        JSON.OBJLEN k a => -WRONGTYPE wrong type of path value - expected object
        JSON.OBJLEN no $ => -ERR Path does not exist or not an object
        JSON.OBJKEYS k $.* => *3 _ _ *2 z y
        JSON.OBJKEYS k o.y => *0
        JSON.OBJKEYS k s => -ERR Path does not exist or not an object
        JSON.RESP k => *7 +{ s é a *4 +[ 1.5 +true _ o *5 +{ z :1 y *1 +{ => *7 +{ s é a *4 +[ ,1.5 +true _ o *5 +{ z :1 y *1 +{
        JSON.RESP k $.o.z => *1 :1
        JSON.RESP no $ => _
        JSON.DEBUG MEMORY k $.* => *3 :16 :160 :304
        JSON.DEBUG MEMORY k => :688
        JSON.DEBUG MEMORY no => :0
        JSON.DEBUG MEMORY no $ => *0
        "#,
    );
}

#[test]
fn commands_on_any_key() {
    check(
        r#"
        JSON.SET k $ {"a":1} => +OK
        SET s v => +OK
        TYPE k => +ReJSON-RL
        SCAN 0 TYPE rejson-rl COUNT 100 => *2 0 *1 k
        OBJECT ENCODING k => raw
        GET k => -WRONGTYPE…
        JSON.GET s => -Existing key has wrong Redis type
        JSON.SET s $ 1 => -Existing key has wrong Redis type
        JSON.DEL s => -Existing key has wrong Redis type
        COPY k c => :1
        JSON.SET c $.a 2 => +OK
        RENAME c d => +OK
        JSON.MGET k d $.a => *2 [1] [2]
        "#,
    );
}
