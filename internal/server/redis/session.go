package redis

import (
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"
)

// redisVersion is the Redis version whose commands and replies the server emulates. Some clients check it.
const redisVersion = "7.2.4"

// sessionCommands returns the commands that concern the connection or the server and have no keys.
func sessionCommands() []command {
	plain := func(name string, arity int, run func(*call)) command {
		return command{name: name, arity: arity, run: run}
	}
	return []command{
		plain("ping", -1, ping),
		plain("echo", 2, func(k *call) { k.reply.bulk(k.args[1]) }),
		plain("hello", -1, hello),
		plain("auth", -2, auth),
		plain("select", 2, selectDB),
		plain("quit", -1, quit),
		plain("reset", 1, reset),
		plain("multi", 1, multi),
		plain("exec", 1, exec),
		plain("discard", 1, discard),
		plain("client", -2, clientCommand),
		plain("command", -1, commandCommand),
		plain("info", -1, info),
		plain("time", 1, timeCommand),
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
			if fault := c.login(string(args[1]), string(args[2])); fault != "" {
				k.reply.fail(fault)
				return
			}
			args = args[3:]
		case option == "setname" && len(args) > 1:
			if !validName(args[1]) {
				k.reply.fail(errClientName)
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
		if k.conn.s.cfg.Login != nil {
			if fault := k.conn.login("default", string(k.args[1])); fault != "" {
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
	if fault := k.conn.login(string(k.args[1]), string(k.args[2])); fault != "" {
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
	c.unsubscribeAll()
	c.logout()
	c.resp3, c.name, c.inTransaction = false, "", false
	k.reply.resp3 = false
	k.reply.simple("RESET")
}

const errClientName = "ERR Client names cannot contain spaces, newlines or special characters."

func validName(name []byte) bool {
	for _, b := range name {
		if b < '!' || b > '~' {
			return false
		}
	}
	return true
}

func clientCommand(k *call) {
	c, r := k.conn, &k.reply
	sub := strings.ToLower(string(k.args[1]))
	switch {
	case sub == "id" && len(k.args) == 2:
		r.int(c.id)
	case sub == "getname" && len(k.args) == 2:
		if c.name == "" {
			r.null()
			return
		}
		r.text(c.name)
	case sub == "setname" && len(k.args) == 3:
		if !validName(k.args[2]) {
			r.fail(errClientName)
			return
		}
		c.name = string(k.args[2])
		r.ok()
	case sub == "setinfo" && len(k.args) == 4:
		c.setInfo(r, strings.ToLower(string(k.args[2])), k.args[3])
	case sub == "info" && len(k.args) == 2:
		r.text(c.describe() + "\n")
	default:
		r.fail("ERR unknown subcommand '" + string(k.args[1]) + "'. Try CLIENT HELP.")
	}
}

func (c *conn) setInfo(r *reply, what string, value []byte) {
	if !validName(value) {
		r.fail("ERR " + what + " cannot contain spaces, newlines or special characters.")
		return
	}
	switch what {
	case "lib-name":
		c.libName = string(value)
	case "lib-ver":
		c.libVersion = string(value)
	default:
		r.fail("ERR Unrecognized option '" + what + "'")
		return
	}
	r.ok()
}

func (c *conn) describe() string {
	protocol := 2
	if c.resp3 {
		protocol = 3
	}
	return fmt.Sprintf("id=%d addr=%s laddr=%s name=%s db=0 resp=%d lib-name=%s lib-ver=%s",
		c.id, c.nc.RemoteAddr(), c.nc.LocalAddr(), c.name, protocol, c.libName, c.libVersion)
}

// commandCommand implements COMMAND, which describes the supported commands.
func commandCommand(k *call) {
	r, all := &k.reply, k.conn.s.table
	if len(k.args) == 1 {
		r.array(len(all))
		for i := range all {
			r.command(&all[i])
		}
		return
	}
	switch sub := strings.ToLower(string(k.args[1])); sub {
	case "count":
		r.int(int64(len(all)))
	case "docs":
		r.mapHeader(0) // an interactive client then offers completion without help text
	case "info":
		r.array(len(k.args) - 2)
		for _, name := range k.args[2:] {
			if cmd := k.conn.find(name); cmd != nil {
				r.command(cmd)
			} else {
				r.nullArray()
			}
		}
	default:
		r.fail("ERR unknown subcommand '" + string(k.args[1]) + "'. Try COMMAND HELP.")
	}
}

func (r *reply) command(c *command) {
	r.array(6)
	r.text(c.name)
	r.int(int64(c.arity))
	switch c.access {
	case reads:
		r.array(1)
		r.simple("readonly")
	case writes:
		r.array(1)
		r.simple("write")
	default:
		r.array(0)
	}
	r.int(int64(c.first))
	r.int(int64(c.last))
	r.int(int64(c.step))
}

// info implements INFO, with the fields that clients and monitoring tools read.
func info(k *call) {
	s := k.conn.db
	loading := 1
	if s.isReady() {
		loading = 0
	}
	up := int64(time.Since(s.started).Seconds())
	sections := []struct{ name, text string }{
		{"Server", fmt.Sprintf("redis_version:%s\r\nredis_mode:standalone\r\nquire_version:%s\r\nos:%s %s\r\nuptime_in_seconds:%d\r\nuptime_in_days:%d\r\n",
			redisVersion, s.cfg.Name, runtime.GOOS, runtime.GOARCH, up, up/86400)},
		{"Clients", fmt.Sprintf("connected_clients:%d\r\nmaxclients:%d\r\nblocked_clients:%d\r\n", s.clients.Load(), s.cfg.MaxConnections, s.blocked.Load())},
		{"Persistence", fmt.Sprintf("loading:%d\r\naof_enabled:1\r\n", loading)},
		{"Replication", "role:master\r\nconnected_slaves:0\r\n"},
		{"Cluster", "cluster_enabled:0\r\n"},
	}
	wanted := map[string]bool{}
	for _, a := range k.args[1:] {
		wanted[strings.ToLower(string(a))] = true
	}
	every := len(wanted) == 0 || wanted["default"] || wanted["all"] || wanted["everything"]
	var text strings.Builder
	for _, section := range sections {
		if every || wanted[strings.ToLower(section.name)] {
			if text.Len() > 0 {
				text.WriteString("\r\n")
			}
			text.WriteString("# " + section.name + "\r\n" + section.text)
		}
	}
	k.reply.text(text.String())
}

func timeCommand(k *call) {
	now := int64(k.conn.s.broker.Now())
	k.reply.array(2)
	k.reply.text(strconv.FormatInt(now/1_000_000, 10))
	k.reply.text(strconv.FormatInt(now%1_000_000, 10))
}
