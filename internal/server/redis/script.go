package redis

import (
	"bytes"
	"crypto/sha1"
	"encoding/hex"
	"strings"

	"github.com/quirelog/quire/internal/base/lua"
)

// This file implements EVAL, EVALSHA and SCRIPT. scriptrun.go runs a script.

func scriptCommands() []command {
	evalCommand := func(name string, does action) command {
		return command{name: name, arity: -3, access: does, run: runAlone, inTxn: eval, noScript: true}
	}
	manage := subcommands(
		subcommand{"load", 3, "<script>", scriptLoad},
		subcommand{"exists", -3, "<sha1> ...", scriptExists},
		subcommand{"flush", -2, "[ASYNC|SYNC]", scriptFlush},
		subcommand{"kill", 2, "(scripts stop at their limits by themselves)", func(k *call) {
			k.reply.fail("NOTBUSY No scripts in execution right now.")
		}},
	)
	return []command{
		evalCommand("eval", writes), evalCommand("evalsha", writes), evalCommand("eval_ro", reads), evalCommand("evalsha_ro", reads),
		{name: "script", arity: -2, inTxn: manage, noScript: true, run: func(k *call) {
			if err := k.authorize(); err != nil {
				k.reply.brokerError(err)
				return
			}
			manage(k)
		}},
	}
}

func (c *command) isEval() bool { return strings.HasPrefix(c.name, "eval") }

// isScripting reports whether the command needs the permission to run scripts.
func (c *command) isScripting() bool { return c.isEval() || c.name == "script" }

// script is a compiled script.
type script struct {
	sha      string
	text     []byte
	main     *lua.Function
	readOnly bool
	// size is the number of bytes that the script counts against maxScriptBytes.
	size int
}

func sha1Hex(text []byte) []byte {
	sum := sha1.Sum(text)
	return hex.AppendEncode(make([]byte, 0, 2*sha1.Size), sum[:])
}

// compileScript returns the script with the given text from the cache, or compiles and adds it. On failure it writes
// the error reply and returns nil.
func (k *call) compileScript(text []byte, loaded bool) *script {
	sha := sha1Hex(text)
	if s := k.findScript(sha); s != nil {
		if loaded {
			k.addScript(s, true)
		}
		return s
	}
	s := &script{sha: string(sha), text: bytes.Clone(text), size: len(text) + scriptOverhead}
	source, fault := s.parseShebang(string(text))
	if fault != "" {
		k.reply.fail(fault)
		return nil
	}
	main, err := k.conn.db.compile(source)
	if err != nil {
		k.reply.fail("ERR Error compiling script (new function): " + err.Error())
		return nil
	}
	s.main = main
	k.addScript(s, loaded)
	return s
}

// largeScriptBytes is the size above which the scripts of all tenants are compiled one at a time.
const largeScriptBytes = 16 << 10

// compile compiles a script for the tenant. Parsing takes many times the memory of the text, so a tenant compiles one
// script at a time, and the broker one large script at a time. A small script never waits for another tenant, and a
// tenant has at most one large script waiting for its turn.
func (s *database) compile(source string) (*lua.Function, error) {
	s.compiling.Lock()
	defer s.compiling.Unlock()
	if len(source) > largeScriptBytes {
		s.compilingLarge.Lock()
		defer s.compilingLarge.Unlock()
	}
	return lua.Compile(source)
}

// parseShebang applies a first line such as "#!lua flags=no-writes", and returns the text without it.
func (s *script) parseShebang(text string) (source, fault string) {
	if !strings.HasPrefix(text, "#!") {
		return text, ""
	}
	end := strings.IndexByte(text, '\n')
	if end < 0 {
		return "", "ERR Invalid script shebang"
	}
	words := strings.Fields(text[:end])
	if words[0] != "#!lua" {
		return "", "ERR Unexpected engine in script shebang: " + words[0]
	}
	for _, word := range words[1:] {
		flags, ok := strings.CutPrefix(word, "flags=")
		if !ok {
			return "", "ERR Unknown lua shebang option: " + word
		}
		for flag := range strings.SplitSeq(flags, ",") {
			switch flag {
			case "no-writes":
				s.readOnly = true
			case "", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys":
			default:
				return "", "ERR Unexpected flag in script shebang: " + flag
			}
		}
	}
	return text[end:], ""
}

func scriptLoad(k *call) {
	if s := k.compileScript(k.args[2], true); s != nil {
		k.reply.text(s.sha)
	}
}

func scriptExists(k *call) {
	k.reply.array(len(k.args) - 2)
	for _, sha := range k.args[2:] {
		k.reply.bool(k.findScript(sha) != nil)
	}
}

func scriptFlush(k *call) {
	if mode := strings.ToLower(string(bytes.Join(k.args[2:], []byte(" ")))); mode != "" && mode != "sync" && mode != "async" {
		k.reply.fail("ERR SCRIPT FLUSH only support SYNC|ASYNC option")
		return
	}
	k.flushScripts()
	k.reply.ok()
}

// splitEvalArgs returns the keys and the other arguments of EVAL, or an error reply.
func splitEvalArgs(args [][]byte) (keys, rest [][]byte, fault string) {
	switch n, ok := integer(args[2]); {
	case !ok:
		return nil, nil, errInteger
	case n > int64(len(args)-3):
		return nil, nil, "ERR Number of keys can't be greater than number of args"
	case n < 0:
		return nil, nil, "ERR Number of keys can't be negative"
	default:
		return args[3:][:n], args[3+n:], ""
	}
}

// parseEval returns the keys, the other arguments and the script of EVAL or one of its variants. On failure it writes
// the error reply and returns no script.
func (k *call) parseEval() (keys, rest [][]byte, s *script) {
	keys, rest, fault := splitEvalArgs(k.args)
	if fault != "" {
		k.reply.fail(fault)
	} else if !strings.HasPrefix(k.command.name, "evalsha") {
		s = k.compileScript(k.args[1], false)
	} else if s = k.findScript(k.args[1]); s == nil {
		k.reply.fail("NOSCRIPT No matching script. Please use EVAL.")
	}
	return keys, rest, s
}

// eval implements EVAL, EVALSHA and their read-only forms, inside a transaction.
func eval(k *call) {
	if keys, rest, s := k.parseEval(); s != nil {
		k.txn.inScript = true
		k.runScript(s, keys, rest)
		k.txn.inScript = false
	}
}
