package redis

import (
	"slices"
	"strconv"
	"strings"
)

// redisVersion is the Redis version whose commands and replies the server emulates. Some clients check it.
const (
	redisVersion       = "7.2.4"
	redisVersionNumber = 0x07_02_04
)

// sessionCommands returns the commands that concern the connection or the server and have no keys.
func sessionCommands() []command {
	plain := func(name string, arity int, run func(*call)) command {
		return command{name: name, arity: arity, run: run}
	}
	// A pure command has no effect, so it can be part of a transaction.
	pure := func(name string, arity int, run func(*call)) command {
		return command{name: name, arity: arity, run: run, inTxn: run}
	}
	return []command{
		pure("ping", -1, ping),
		pure("echo", 2, func(k *call) { k.reply.bulk(k.args[1]) }),
		plain("hello", -1, hello),
		plain("auth", -2, auth),
		pure("select", 2, selectDB),
		plain("quit", -1, quit),
		plain("reset", 1, reset),
		plain("client", -2, clientCommand()),
		plain("command", -1, commandCommand()),
		plain("config", -2, configCommand()),
		plain("slowlog", -2, slowlogCommand()),
		plain("latency", -2, latencyCommand()),
		plain("info", -1, info),
		pure("time", 1, timeCommand),
		plain("cluster", -2, func(k *call) { k.reply.fail("ERR This instance has cluster support disabled") }),
	}
}

func ping(k *call) {
	if c := k.conn; c.sub != nil && !c.resp3 && c.sub.count() > 0 && len(k.args) < 3 {
		k.reply.array(2)
		k.reply.text("pong")
		k.reply.bulk(slices.Concat(k.args[1:]...))
		return
	}
	switch len(k.args) {
	case 1:
		k.reply.simple("PONG")
	case 2:
		k.reply.bulk(k.args[1])
	default:
		k.reply.fail("ERR wrong number of arguments for 'ping' command")
	}
}

// hello implements HELLO. It selects the protocol version, optionally authenticates and names the connection,
// and replies with the server's properties.
func hello(k *call) {
	c, resp3 := k.conn, k.conn.resp3
	args := k.args[1:]
	if len(args) > 0 {
		n, ok := integer(args[0])
		if !ok {
			k.reply.fail("ERR Protocol version is not an integer or out of range")
			return
		}
		if n != 2 && n != 3 {
			k.reply.fail("NOPROTO unsupported protocol version")
			return
		}
		resp3, args = n == 3, args[1:]
	}
	var name *string
	for len(args) > 0 {
		switch option := strings.ToLower(string(args[0])); {
		case option == "auth" && len(args) > 2:
			if fault := k.login(string(args[1]), string(args[2])); fault != "" {
				k.reply.fail(fault)
				return
			}
			args = args[3:]
		case option == "setname" && len(args) > 1:
			if fault := checkName("Client names", args[1]); fault != "" {
				k.reply.fail(fault)
				return
			}
			s := string(args[1])
			name, args = &s, args[2:]
		default:
			k.reply.fail("ERR Syntax error in HELLO option '" + string(args[0]) + "'")
			return
		}
	}
	if c.unauthenticated() {
		k.reply.fail("NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time")
		return
	}
	if name != nil {
		c.name = *name
	}
	c.resp3, k.reply.resp3 = resp3, resp3
	if c.sub != nil {
		c.sub.mu.Lock()
		c.sub.resp3 = resp3
		c.sub.mu.Unlock()
	}
	r := &k.reply
	r.mapHeader(7)
	r.text("server")
	r.text("redis")
	r.text("version")
	r.text(redisVersion)
	r.text("proto")
	if resp3 {
		r.int(3)
	} else {
		r.int(2)
	}
	r.intField("id", c.id)
	r.text("mode")
	r.text("standalone")
	r.text("role")
	r.text("master")
	r.text("modules")
	r.array(0)
}

// auth implements AUTH. The one-argument form authenticates as the user "default".
func auth(k *call) {
	switch len(k.args) {
	case 2:
		if k.conn.s.cfg.Service.RequiresLogin() {
			if fault := k.login("default", string(k.args[1])); fault != "" {
				k.reply.fail(fault)
			} else {
				k.reply.ok()
			}
			return
		}
		k.reply.fail("ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?")
		return
	case 3:
	default:
		k.reply.fail(errSyntax)
		return
	}
	if fault := k.login(string(k.args[1]), string(k.args[2])); fault != "" {
		k.reply.fail(fault)
		return
	}
	k.reply.ok()
}

func selectDB(k *call) {
	n, ok := integer(k.args[1])
	switch {
	case !ok:
		k.reply.fail("ERR value is not an integer or out of range")
	case n != 0:
		k.reply.fail("ERR DB index is out of range")
	default:
		k.reply.ok()
	}
}

func quit(k *call) {
	k.conn.closing = true
	k.reply.ok()
}

func reset(k *call) {
	c := k.conn
	c.finishBefore(k) // earlier commands are charged to the session that ends here
	c.unsubscribeAll()
	if c.s.cfg.Service.RequiresLogin() {
		c.logout()
		// Restart the login timer only for an authenticated client. Otherwise RESET could postpone the login
		// timeout forever.
		if c.authenticated.Swap(false) {
			c.loginTimer.Reset(loginTimeout)
		}
	}
	c.txn.end(&c.memory)
	c.resp3, c.name, c.repliesOff = false, "", false
	k.reply.resp3, k.silent = false, false
	k.reply.simple("RESET")
}

func timeCommand(k *call) {
	now := int64(k.now())
	k.reply.array(2)
	k.reply.text(strconv.FormatInt(now/1_000_000, 10))
	k.reply.text(strconv.FormatInt(now%1_000_000, 10))
}
