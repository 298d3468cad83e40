package redis

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/base/lua"
	"github.com/quirelog/quire/internal/server/api"
)

// The limits of one run of a script. A script that exceeds one fails and has no effect.
const (
	// maxScriptSteps limits the interpreter steps of a script. That many steps take about one second of CPU time.
	maxScriptSteps = 100_000_000
	// maxScriptAllocation limits the memory that a script allocates, including its garbage.
	maxScriptAllocation = 64 << 20
	// scriptTimeout limits the total wall-clock time of a transaction's scripts, including the time spent reading keys
	// and waiting for a slot in Server.slowScripts.
	scriptTimeout = 10 * time.Second
	// commandSteps is the number of steps charged for each Redis command, in addition to the charge for its data.
	commandSteps = 200
	// slowScriptChecks is the number of lua.Limits.Check calls after which a script counts as slow and must acquire a
	// slot in Server.slowScripts. It corresponds to a few milliseconds of work.
	slowScriptChecks = 16
)

const errScriptTimeout = txnFault("ERR the script did not finish within 10 seconds; nothing was changed")

// scriptRun is one run of a script.
type scriptRun struct {
	thread lua.Thread
	txn    *txnRun
	// inner is the state of the command that the script is calling.
	inner    call
	readOnly bool
	// resp3 is set by redis.setresp(3).
	resp3 bool

	checks  int
	hasSlot bool
}

// runScript runs a script in k's transaction and writes its result as k's reply.
func (k *call) runScript(s *script, keys, args [][]byte) {
	r := &scriptRun{txn: k.txn, inner: call{conn: k.conn}, readOnly: s.readOnly || k.command.access == reads}
	th := &r.thread
	th.Host, th.Globals, th.Seed = r, k.conn.s.scriptGlobals, rand.Uint64()
	th.Limits = lua.Limits{Steps: maxScriptSteps, Bytes: maxScriptAllocation, Check: r.check}
	err := th.Run(func() {
		th.Set(&th.Inputs, "KEYS", stringTable(th, keys))
		th.Set(&th.Inputs, "ARGV", stringTable(th, args))
		var result lua.Value
		if results := th.Call(s.main); len(results) > 0 {
			result = results[0]
		}
		r.writeValue(&k.reply, result, 0)
	})
	if r.hasSlot {
		<-k.conn.s.slowScripts
	}
	if err == nil {
		return
	}
	k.reply.buf = k.reply.buf[:0]
	switch raised, ok := errors.AsType[*lua.Error](err); {
	case ok:
		// As in Redis, the script's earlier writes take effect.
		k.reply.fail(fmt.Sprintf("%s script: %s, on @%s:%d.", errorText(raised), s.sha, lua.ChunkName, raised.Line))
	case errors.Is(err, lua.ErrSteps):
		k.txn.err = txnFault(fmt.Sprintf("ERR %v, which is %d; nothing was changed", err, maxScriptSteps))
	case errors.Is(err, lua.ErrMemory):
		k.txn.err = txnFault(fmt.Sprintf("ERR %v, which is %d MiB; nothing was changed", err, maxScriptAllocation>>20))
	default:
		k.txn.err = err
	}
}

// errorText returns the error reply for an error that a script has raised.
func errorText(e *lua.Error) string {
	t, ok := e.Value.(*lua.Table)
	if !ok {
		return "ERR " + e.Error()
	}
	if text, ok := t.Get("err").(string); ok {
		return text
	}
	return "ERR unknown error"
}

func stringTable(th *lua.Thread, list [][]byte) *lua.Table {
	values := make([]lua.Value, len(list))
	for i, b := range list {
		th.Allocate(len(b))
		values[i] = string(b)
	}
	return th.NewTable(values...)
}

// check implements lua.Limits.Check: it enforces the memory and time limits while the script runs. It also makes a slow
// script wait for a slot. There are half as many slots as cores, so slow scripts cannot starve other requests.
func (r *scriptRun) check(bytes int64) error {
	s := r.txn.conn.s
	if r.checks++; r.txn.began.IsZero() {
		r.txn.began = time.Now()
	}
	if err := r.txn.checkMemory(int(bytes)); err != nil {
		return err
	}
	if r.checks == slowScriptChecks {
		if r.txn.conn.delegated {
			return api.ErrDeclined
		}
		timeout := time.NewTimer(scriptTimeout - time.Since(r.txn.began))
		defer timeout.Stop()
		select {
		case s.slowScripts <- struct{}{}:
			r.hasSlot = true
		case <-timeout.C:
		case <-s.running.Done():
		}
	}
	if time.Since(r.txn.began) >= scriptTimeout || s.running.Err() != nil {
		return errScriptTimeout
	}
	return nil
}

// newScriptGlobals returns the global variables of all scripts.
func newScriptGlobals() *lua.Table {
	return lua.NewGlobals(map[string]lua.Value{"redis": lua.Library(map[string]lua.Native{
		"call": func(th *lua.Thread, args []lua.Value) []lua.Value {
			v, failed := th.Host.(*scriptRun).call(args)
			if failed {
				th.Raise(v)
			}
			return []lua.Value{v}
		},
		"pcall": func(th *lua.Thread, args []lua.Value) []lua.Value {
			v, _ := th.Host.(*scriptRun).call(args)
			return []lua.Value{v}
		},
		"error_reply":  replyConstructor(func(th *lua.Thread, text string) lua.Value { return field(th, "err", withErrorCode(text)) }),
		"status_reply": replyConstructor(func(th *lua.Thread, text string) lua.Value { return field(th, "ok", text) }),
		"sha1hex":      luaSHA1Hex,
		"setresp":      luaSetResp,
		// A script may run several times and belongs to a tenant, so its messages are not written to the broker's log.
		"log": func(*lua.Thread, []lua.Value) []lua.Value { return nil },
		// A script's writes are always replicated, never the script itself, so there is nothing to enable.
		"replicate_commands": func(*lua.Thread, []lua.Value) []lua.Value { return []lua.Value{true} },
	}, map[string]lua.Value{
		"LOG_DEBUG": 0.0, "LOG_VERBOSE": 1.0, "LOG_NOTICE": 2.0, "LOG_WARNING": 3.0,
		"REDIS_VERSION": redisVersion, "REDIS_VERSION_NUM": float64(redisVersionNumber),
	})})
}

// field returns a table with one field.
func field(th *lua.Thread, name string, v lua.Value) *lua.Table {
	t := th.NewTable()
	th.Set(t, name, v)
	return t
}

func replyConstructor(build func(th *lua.Thread, text string) lua.Value) lua.Native {
	return func(th *lua.Thread, args []lua.Value) []lua.Value {
		if len(args) == 1 {
			if text, ok := args[0].(string); ok {
				th.Allocate(len(text))
				return []lua.Value{build(th, text)}
			}
		}
		return []lua.Value{field(th, "err", "ERR wrong number or type of arguments")}
	}
}

// withErrorCode adds the code ERR to an error message that has only one word.
func withErrorCode(text string) string {
	if text = strings.TrimPrefix(text, "-"); !strings.Contains(text, " ") {
		text = "ERR " + text
	}
	return strings.Trim(text, "\r\n")
}

func luaSHA1Hex(th *lua.Thread, args []lua.Value) []lua.Value {
	if len(args) != 1 {
		th.Raise(field(th, "err", "ERR wrong number of arguments"))
	}
	text, _ := lua.ToString(args[0])
	th.Charge(commandSteps + len(text)/4)
	th.Allocate(64)
	return []lua.Value{string(sha1Hex([]byte(text)))}
}

func luaSetResp(th *lua.Thread, args []lua.Value) []lua.Value {
	if len(args) != 1 || args[0] != 2.0 && args[0] != 3.0 {
		th.Raise(field(th, "err", "ERR RESP version must be 2 or 3."))
	}
	th.Host.(*scriptRun).resp3 = args[0] == 3.0
	return nil
}

// call runs a Redis command for the script. It returns the reply as a Lua value, and whether that is an error.
func (r *scriptRun) call(values []lua.Value) (v lua.Value, failed bool) {
	th, k := &r.thread, &r.inner
	th.Charge(commandSteps + commandSteps/4*len(values))
	one, fault := r.parseCall(values)
	if fault != "" {
		return field(th, "err", fault), true
	}
	stored := r.txn.storedBytes
	if r.txn.execute(k, one, r.resp3); r.txn.err != nil {
		th.Abort(r.txn.err)
	}
	th.Charge((r.txn.storedBytes - stored) / 16)
	if err := r.txn.checkMemory(0); err != nil {
		th.Abort(err)
	}
	v, _ = readValue(th, k.reply.buf)
	return v, k.reply.isError()
}

// parseCall converts the arguments of redis.call to a command, or returns an error reply.
func (r *scriptRun) parseCall(values []lua.Value) (one invocation, fault string) {
	if len(values) == 0 {
		return one, "ERR Please specify at least one argument for this redis lib call"
	}
	one.args = make([][]byte, len(values))
	for i, v := range values {
		text, ok := v.(string)
		if n, isNumber := v.(float64); isNumber {
			text = formatDouble(n)
		} else if !ok {
			return one, "ERR Lua redis lib command arguments must be strings or integers"
		}
		r.thread.Allocate(len(text))
		one.args[i] = []byte(text)
	}
	switch one.command = r.txn.conn.find(one.args[0]); {
	case one.command == nil:
		fault = "ERR Unknown Redis command called from script"
	case !hasArity(one.args, one.command.arity):
		fault = "ERR Wrong number of args calling Redis command from script"
	case !one.command.runsInTxn() || one.command.noScript:
		fault = "ERR This Redis command is not allowed from script"
	case r.readOnly && one.command.access == writes:
		fault = "ERR Write commands are not allowed from read-only scripts."
	}
	return one, fault
}
