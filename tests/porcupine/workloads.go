package main

import "github.com/redis/go-redis/v9"

// A workload lists the requests that its clients draw from. $a, $b and $c stand for the keys of one
// history, and each $v for a value that no other request writes. The keys have no hash tag, so they
// can lie in different shards.
type workload struct {
	name          string
	reads, writes []string
}

var workloads = []workload{
	{
		name:   "registers",
		reads:  []string{"GET $a", "GET $b", "MGET $a $b"},
		writes: []string{"SET $a $v", "GETSET $b $v", "MSET $a $v $b $v", "GETDEL $a"},
	},
	{
		name:   "lists",
		reads:  []string{"LRANGE $a 0 -1", "LRANGE $b 0 -1"},
		writes: []string{"RPUSH $a $v", "LMOVE $a $b LEFT RIGHT", "LPOP $b"},
	},
	{
		name:  "scripts",
		reads: []string{"EVAL_RO inspect 3 $a $b $c"},
		// The second script does not declare $c, so a shard finds that key only while it runs.
		writes: []string{"EVAL enqueue 2 $a $b $v", "EVAL dequeue 1 $b $c"},
	},
	{
		name:  "transactions",
		reads: []string{"MULTI; GET $a; GET $b; GET $c; EXEC", "GET $a", "GET $b"},
		writes: []string{
			"MULTI; SET $a $v; SET $b $v; INCR $c; EXEC",
			"MULTI; GET $a; GETSET $b $v; EXEC",
			// After WATCH, the client reads the watched keys.
			"WATCH $a; MULTI; SET $a $v; INCR $c; EXEC",
			"WATCH $a $b; MULTI; SET $b $v; EXEC",
		},
	},
}

// scripts has the Lua code for the names above. The model has the same steps in Go.
var scripts = map[string]*redis.Script{
	"enqueue": redis.NewScript(`
		local ticket = redis.call("INCR", KEYS[1])
		return redis.call("RPUSH", KEYS[2], ARGV[1] .. "#" .. ticket)`),
	"dequeue": redis.NewScript(`
		local job = redis.call("LPOP", KEYS[1])
		if not job then return false end
		return {job, redis.call("GETSET", ARGV[1], job)}`),
	"inspect": redis.NewScript(`
		local jobs = redis.call("LRANGE", KEYS[2], 0, -1)
		return {redis.call("GET", KEYS[1]), jobs, redis.call("GET", KEYS[3])}`),
}
