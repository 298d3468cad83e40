package redis

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/server/api"
)

// clientState is the part of a connection's state that other connections can see.
type clientState struct {
	// database is nil while the client is unauthenticated, so that it belongs to no tenant.
	database                        *database
	user, name, libName, libVersion string
	channels, patterns, queued      int
	protocol                        int
	inTransaction, blocked          bool
	lastCommand, lastSubcommand     string
	// lastActive is the server's uptime when the last command completed.
	lastActive time.Duration
}

// publishState updates the copy of this connection's details that other connections read, for example for
// CLIENT LIST.
func (c *conn) publishState() {
	c.stateMu.Lock()
	defer c.stateMu.Unlock()
	s := &c.state
	if s.name != c.name || s.libName != c.libName || s.libVersion != c.libVersion {
		c.client.SetSoftware(c.name, strings.Trim(c.libName+"/"+c.libVersion, "/"))
	}
	s.database, s.user, s.name, s.libName, s.libVersion = c.db, c.user, c.name, c.libName, c.libVersion
	s.protocol, s.inTransaction, s.blocked, s.lastActive = 2, c.txn.open, c.blocked, c.timedSince
	if s.queued = len(c.txn.queued); c.unauthenticated() {
		s.database = nil
	}
	if c.resp3 {
		s.protocol = 3
	}
	if c.sub != nil {
		s.channels, s.patterns = len(c.sub.names(false)), len(c.sub.names(true))
	}
	if c.round.used > 0 && c.round.calls[c.round.used-1].command != nil {
		last := c.round.calls[c.round.used-1]
		s.lastCommand, s.lastSubcommand = last.command.name, last.subcommand
	}
}

// clientSnapshot is a connection with a copy of its state.
type clientSnapshot struct {
	conn *conn
	clientState
}

// forEachClient calls f with each connection of c's tenant to this broker. f may read that connection's state.
func (c *conn) forEachClient(f func(*conn)) {
	c.publishState()
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	for other := range c.s.conns {
		other.stateMu.Lock()
		if other.state.database == c.db && other.open.Err() == nil {
			f(other)
		}
		other.stateMu.Unlock()
	}
}

// countClients returns the number of connections of c's tenant to this broker.
func (c *conn) countClients() (n int) {
	c.forEachClient(func(*conn) { n++ })
	return n
}

func (s *clientSnapshot) clientType() string {
	if s.channels+s.patterns > 0 {
		return "pubsub"
	}
	return "normal"
}

// describe returns the client's line in the reply to CLIENT LIST. The sizes of Redis's own buffers are reported as zero
// because some libraries fail without them.
func (s *clientSnapshot) describe() string {
	c, flags, multi := s.conn, "", -1
	if s.clientType() == "pubsub" {
		flags += "P"
	}
	if s.inTransaction {
		flags, multi = flags+"x", s.queued
	}
	if s.blocked {
		flags += "b"
	}
	command := cmp.Or(s.lastCommand, "NULL")
	if s.lastSubcommand != "" {
		command += "|" + s.lastSubcommand
	}
	now := c.s.uptime()
	return fmt.Sprintf("id=%d addr=%s laddr=%s name=%s age=%d idle=%d flags=%s db=0 sub=%d psub=%d ssub=0 multi=%d "+
		"qbuf=0 qbuf-free=0 argv-mem=0 obl=0 oll=0 omem=0 tot-mem=%d cmd=%s user=%s redir=-1 resp=%d lib-name=%s lib-ver=%s\n",
		c.id, c.nc.RemoteAddr(), c.nc.LocalAddr(), s.name, (now-c.created)/time.Second, (now-s.lastActive)/time.Second,
		cmp.Or(flags, "N"), s.channels, s.patterns, multi, c.memory.used.Load(), command,
		cmp.Or(s.user, "default"), s.protocol, s.libName, s.libVersion)
}

func clientCommand() func(*call) {
	return subcommands(
		subcommand{"id", 2, "", func(k *call) { k.reply.int(k.conn.id) }},
		subcommand{"getname", 2, "", clientGetName},
		subcommand{"setname", 3, "<name>", clientSetName},
		subcommand{"setinfo", 4, "LIB-NAME|LIB-VER <value>", clientSetInfo},
		subcommand{"info", 2, "", clientInfo},
		subcommand{"list", -2, "[TYPE <type> | ID <id> ...]", clientList},
		subcommand{"kill", -3, "<address> | ID|ADDR|LADDR|USER|TYPE|SKIPME <value> ...", clientKill},
		subcommand{"reply", 3, "ON|OFF|SKIP", clientReply},
		subcommand{"no-evict", 3, "ON|OFF", acceptOnOff},
		subcommand{"no-touch", 3, "ON|OFF", acceptOnOff},
	)
}

// acceptOnOff accepts and ignores the ON or OFF argument of the CLIENT subcommands that control eviction. The
// server evicts no clients, and reads never affect which keys it evicts.
func acceptOnOff(k *call) {
	if value := strings.ToLower(string(k.args[2])); value != "on" && value != "off" {
		k.reply.fail(errSyntax)
		return
	}
	k.reply.ok()
}

// maxNameBytes limits the name of a client and the name and version of its library.
const maxNameBytes = 1024

// checkName returns the error reply for an invalid name, or "". The first argument describes the name in the
// error message.
func checkName(what string, name []byte) string {
	switch {
	case len(name) > maxNameBytes:
		return fmt.Sprintf("ERR %s cannot be longer than %d bytes, got %d.", what, maxNameBytes, len(name))
	case bytes.ContainsFunc(name, func(r rune) bool { return r < '!' || r > '~' }):
		return "ERR " + what + " cannot contain spaces, newlines or special characters."
	}
	return ""
}

func clientGetName(k *call) {
	if k.conn.name == "" {
		k.reply.null()
		return
	}
	k.reply.text(k.conn.name)
}

func clientSetName(k *call) { k.setName(&k.conn.name, "Client names", k.args[2]) }

func clientSetInfo(k *call) {
	switch what := string(k.args[2]); strings.ToLower(what) {
	case "lib-name":
		k.setName(&k.conn.libName, what, k.args[3])
	case "lib-ver":
		k.setName(&k.conn.libVersion, what, k.args[3])
	default:
		k.reply.fail("ERR Unrecognized option '" + what + "'")
	}
}

func (k *call) setName(field *string, what string, name []byte) {
	if fault := checkName(what, name); fault != "" {
		k.reply.fail(fault)
		return
	}
	*field = string(name)
	k.reply.ok()
}

func clientInfo(k *call) {
	k.conn.publishState()
	k.reply.verbatim((&clientSnapshot{k.conn, k.conn.state}).describe())
}

// clientFilter selects connections. Its zero value selects all.
type clientFilter struct {
	ids map[int64]bool
	// fields maps the options addr, laddr, user and type to the required values.
	fields map[string]string
}

// add adds the condition of one option, and returns an error reply or "".
func (f *clientFilter) add(option string, value []byte) (fault string) {
	if f.ids == nil {
		f.ids, f.fields = map[int64]bool{}, map[string]string{}
	}
	switch option {
	case "id":
		id, ok := integer(value)
		if !ok {
			return "ERR Invalid client ID"
		}
		f.ids[id] = true
	case "type":
		f.fields[option] = strings.ToLower(string(value))
		if !slices.Contains([]string{"normal", "pubsub", "master", "replica", "slave"}, f.fields[option]) {
			return "ERR Unknown client type '" + string(value) + "'"
		}
	case "addr", "laddr", "user":
		f.fields[option] = string(value)
	default:
		return errSyntax
	}
	return ""
}

// selectClients returns the connections of c's tenant that match the filter, ordered by ID.
func (c *conn) selectClients(f clientFilter) []clientSnapshot {
	differs := func(option, value string) bool {
		want, ok := f.fields[option]
		return ok && want != value
	}
	var list []clientSnapshot
	c.forEachClient(func(other *conn) { list = append(list, clientSnapshot{other, other.state}) })
	list = slices.DeleteFunc(list, func(s clientSnapshot) bool {
		return len(f.ids) > 0 && !f.ids[s.conn.id] || differs("type", s.clientType()) || differs("user", cmp.Or(s.user, "default")) ||
			differs("addr", s.conn.nc.RemoteAddr().String()) || differs("laddr", s.conn.nc.LocalAddr().String())
	})
	slices.SortFunc(list, func(a, b clientSnapshot) int { return cmp.Compare(a.conn.id, b.conn.id) })
	return list
}

func clientList(k *call) {
	var filter clientFilter
	if len(k.args) > 2 {
		option := strings.ToLower(string(k.args[2]))
		if !(option == "type" && len(k.args) == 4 || option == "id" && len(k.args) > 3) {
			k.reply.fail(errSyntax)
			return
		}
		for _, value := range k.args[3:] {
			if fault := filter.add(option, value); fault != "" {
				k.reply.fail(fault)
				return
			}
		}
	}
	var text strings.Builder
	for _, s := range k.conn.selectClients(filter) {
		text.WriteString(s.describe())
	}
	k.reply.verbatim(text.String())
}

// parseClientKill parses the options of CLIENT KILL, or the single address of its old form.
func parseClientKill(options [][]byte) (filter clientFilter, skipMe bool, fault string) {
	if len(options) == 1 {
		fault = filter.add("addr", options[0])
		return filter, false, fault
	}
	if len(options)%2 != 0 {
		return filter, false, errSyntax
	}
	for skipMe = true; len(options) > 0 && fault == ""; options = options[2:] {
		option, value := strings.ToLower(string(options[0])), strings.ToLower(string(options[1]))
		if option == "skipme" && (value == "yes" || value == "no") {
			skipMe = value == "yes"
		} else {
			fault = filter.add(option, options[1])
		}
	}
	return filter, skipMe, fault
}

// clientKill implements CLIENT KILL. It closes either all matching connections or, without permission, none.
func clientKill(k *call) {
	c := k.conn
	filter, skipMe, fault := parseClientKill(k.args[2:])
	if fault != "" {
		k.reply.fail(fault)
		return
	}
	targets := slices.DeleteFunc(c.selectClients(filter), func(s clientSnapshot) bool { return skipMe && s.conn == c })
	clients := make([]*api.Connection, len(targets))
	for i := range targets {
		clients[i] = targets[i].conn.client
	}
	if err := c.session.Admin().AuthorizeClose(clients); err != nil {
		k.reply.brokerError(err)
		return
	}
	for i := range targets {
		if other := targets[i].conn; other != c {
			other.kill()
		} else {
			c.closing = true
		}
	}
	killed := int64(len(targets))
	switch {
	case len(k.args) > 3:
		k.reply.int(killed)
	case killed == 0:
		k.reply.fail("ERR No such client")
	default:
		k.reply.ok()
	}
}

func clientReply(k *call) {
	switch c := k.conn; strings.ToLower(string(k.args[2])) {
	case "on":
		c.repliesOff, k.silent = false, false
		k.reply.ok()
	case "off":
		c.repliesOff, k.silent = true, true
	case "skip":
		c.skipReply, k.silent = true, true
	default:
		k.reply.fail(errSyntax)
	}
}
