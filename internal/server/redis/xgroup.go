package redis

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/quirelog/quire/internal/state/redisstream"
)

func noGroup(t *streamTxn, group string) string {
	return "NOGROUP No such key '" + string(t.key.key) + "' or consumer group '" + group + "'"
}

func xgroup(t *streamTxn) {
	args := t.call.args
	sub, group := strings.ToLower(string(args[1])), ""
	if len(args) > 3 {
		group = string(args[3])
	}
	n := len(args)
	known := sub == "create" && n >= 5 || sub == "setid" && (n == 5 || n == 7) || sub == "destroy" && n == 4 ||
		(sub == "createconsumer" || sub == "delconsumer") && n == 5
	if !known {
		t.out.fail("ERR unknown subcommand or wrong number of arguments for '" + string(args[1]) + "'. Try XGROUP HELP.")
		return
	}
	var last redisstream.ID
	read, mkstream := int64(-1), false
	if sub == "create" || sub == "setid" {
		var fault string
		if last, read, mkstream, fault = t.groupOptions(args[4:], sub == "create"); fault != "" {
			t.out.fail(fault)
			return
		}
	}
	if !t.Exists && !mkstream {
		t.out.fail("ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM " +
			"option to create an empty stream automatically.")
		return
	}
	g := t.Group(group)
	if g == nil && sub != "create" && sub != "destroy" {
		t.out.fail("NOGROUP No such consumer group '" + group + "' for key name '" + string(t.key.key) + "'")
		return
	}
	switch sub {
	case "create":
		if g != nil {
			t.out.fail("BUSYGROUP Consumer Group name already exists")
			return
		}
		t.emit(redisstream.SetGroup(group, last, read))
		t.out.ok()
	case "setid":
		t.emit(redisstream.SetGroup(group, last, read))
		t.out.ok()
	case "destroy":
		if g != nil {
			t.emit(redisstream.DropGroup(group))
		}
		t.out.bool(g != nil)
	case "createconsumer":
		made := g.Consumer(string(args[4])) == nil
		if made {
			t.emit(redisstream.AddConsumer(group, string(args[4]), t.now))
		}
		t.out.bool(made)
	case "delconsumer":
		pending := 0
		if c := g.Consumer(string(args[4])); c != nil {
			pending = c.Pending
			t.emit(redisstream.DropConsumer(group, string(args[4])))
		}
		t.out.int(int64(pending))
	}
}

// groupOptions parses the start ID and the options of XGROUP CREATE or XGROUP SETID.
func (t *streamTxn) groupOptions(args [][]byte, create bool) (last redisstream.ID, read int64, mkstream bool, fault string) {
	read, ok := -1, true
	switch string(args[0]) {
	case "$":
		last = t.Last
	case "-":
	case "+":
		last = redisstream.MaxID
	default:
		if last, ok = redisstream.ParseID(args[0], 0); !ok {
			return last, read, mkstream, errStreamID
		}
	}
	for i := 1; i < len(args); i++ {
		switch option := strings.ToLower(string(args[i])); {
		case option == "mkstream" && create:
			mkstream = true
		case option == "entriesread" && i+1 < len(args):
			i++
			if read, ok = integer(args[i]); !ok {
				return last, read, mkstream, errInteger
			}
			if read < -1 {
				return last, read, mkstream, "ERR value for ENTRIESREAD must be positive or -1"
			}
		default:
			return last, read, mkstream, errSyntax
		}
	}
	return last, read, mkstream, ""
}

func xack(t *streamTxn) {
	args := t.call.args
	list, ok := idsOf(args[3:])
	if !ok {
		t.out.fail(errStreamID)
		return
	}
	var had []redisstream.ID
	if g := t.Group(string(args[2])); g != nil {
		for _, id := range list {
			if g.Pending(id) != nil && !slices.Contains(had, id) {
				had = append(had, id)
			}
		}
	}
	if len(had) > 0 {
		t.emit(redisstream.Acknowledge(string(args[2]), had))
	}
	t.out.int(int64(len(had)))
}

func xpending(t *streamTxn) {
	args := t.call.args
	group := string(args[2])
	if len(args) == 3 {
		t.pendingSummary(group)
		return
	}
	args = args[3:]
	idle, ok := int64(0), true
	if strings.EqualFold(string(args[0]), "idle") && len(args) > 1 {
		if idle, ok = integer(args[1]); !ok {
			t.out.fail(errInteger)
			return
		}
		args = args[2:]
	}
	if len(args) < 3 || len(args) > 4 {
		t.out.fail(errSyntax)
		return
	}
	count, ok := integer(args[2])
	if !ok {
		t.out.fail(errInteger)
		return
	}
	from, fault := parseBound(args[0], true)
	to, other := parseBound(args[1], false)
	if fault = cmp.Or(fault, other); fault != "" {
		t.out.fail(fault)
		return
	}
	g := t.Group(group)
	if g == nil {
		t.out.fail(noGroup(t, group))
		return
	}
	n, list := int64(0), reply{resp3: t.out.resp3}
	if count > 0 {
		g.EachPending(from, to, func(id redisstream.ID, p *redisstream.Pending) bool {
			if len(args) == 4 && p.Consumer != string(args[3]) || t.now-p.Delivered < idle {
				return true
			}
			list.array(4)
			list.id(id)
			list.text(p.Consumer)
			list.int(max(t.now-p.Delivered, 0))
			list.int(p.Count)
			n++
			return n < count
		})
	}
	t.out.array(int(n))
	t.out.buf = append(t.out.buf, list.buf...)
}

func (t *streamTxn) pendingSummary(group string) {
	g := t.Group(group)
	if g == nil {
		t.out.fail(noGroup(t, group))
		return
	}
	t.out.array(4)
	t.out.int(int64(g.PendingLen()))
	if g.PendingLen() == 0 {
		t.out.null()
		t.out.null()
		t.out.nullArray()
		return
	}
	var first, last redisstream.ID
	g.EachPending(redisstream.ID{}, redisstream.MaxID, func(id redisstream.ID, _ *redisstream.Pending) bool {
		if first == (redisstream.ID{}) {
			first = id
		}
		last = id
		return true
	})
	t.out.id(first)
	t.out.id(last)
	names := consumersOf(g)
	names = slices.DeleteFunc(names, func(name string) bool { return g.Consumer(name).Pending == 0 })
	t.out.array(len(names))
	for _, name := range names {
		t.out.array(2)
		t.out.text(name)
		t.out.bulk(number(int64(g.Consumer(name).Pending)))
	}
}

// claimArgs holds the parsed arguments of XCLAIM or XAUTOCLAIM.
type claimArgs struct {
	group, consumer string
	idle            int64
	force, justID   bool
	// delivered and retries are the delivery time and count to set on claimed entries. retries is -1 without
	// RETRYCOUNT.
	delivered, retries int64
	last               redisstream.ID
}

// tryClaim reports whether the consumer can claim an entry. If so, it adds the entry to claims and writes it to
// out.
func (c *claimArgs) tryClaim(t *streamTxn, g *redisstream.Group, id redisstream.ID, claims *[]redisstream.Claim, out *reply) bool {
	e, p := t.Entry(id), g.Pending(id)
	switch {
	case e == nil, p == nil && !c.force, p != nil && t.now-p.Delivered < c.idle:
		return false
	}
	count := int64(0)
	if p != nil {
		count = p.Count
	}
	if c.retries >= 0 {
		count = c.retries
	} else if !c.justID {
		count++
	}
	*claims = append(*claims, redisstream.Claim{ID: id, Count: count})
	if c.justID {
		out.id(id)
		return true
	}
	before := t.out
	t.out = out
	t.entry(id, e)
	t.out = before
	return true
}

func xclaim(t *streamTxn) {
	args := t.call.args
	c := claimArgs{group: string(args[2]), consumer: string(args[3]), retries: -1, delivered: t.now}
	idle, ok := integer(args[4])
	if !ok {
		t.out.fail("ERR Invalid min-idle-time argument for XCLAIM")
		return
	}
	c.idle = max(idle, 0)
	i := 5
	var list []redisstream.ID
	for ; i < len(args); i++ {
		id, ok := redisstream.ParseID(args[i], 0)
		if !ok {
			break
		}
		list = append(list, id)
	}
	if fault := c.options(args[i:], t.now); fault != "" {
		t.out.fail(fault)
		return
	}
	g := t.Group(c.group)
	if g == nil {
		t.out.fail(noGroup(t, c.group))
		return
	}
	var gone []redisstream.ID
	var claims []redisstream.Claim
	out := reply{resp3: t.out.resp3}
	n := 0
	for _, id := range list {
		if t.Entry(id) == nil && g.Pending(id) != nil {
			gone = append(gone, id)
		} else if c.tryClaim(t, g, id, &claims, &out) {
			n++
		}
	}
	t.applyClaims(g, &c, gone, claims)
	t.out.array(n)
	t.out.buf = append(t.out.buf, out.buf...)
}

// applyClaims emits the events of a claim command. gone lists the pending entries that are no longer in the
// stream, which are removed from the pending list.
func (t *streamTxn) applyClaims(g *redisstream.Group, c *claimArgs, gone []redisstream.ID, claims []redisstream.Claim) {
	if t.fault != nil {
		return
	}
	if c.last.Compare(g.Last) > 0 {
		t.emit(redisstream.SetGroup(c.group, c.last, t.CountTo(c.last)))
	}
	t.touchConsumer(g, c.group, c.consumer)
	if len(gone) > 0 {
		t.emit(redisstream.Acknowledge(c.group, gone))
	}
	if len(claims) > 0 {
		t.emit(redisstream.Assign(c.group, c.consumer, c.delivered, claims))
	}
}

func (c *claimArgs) options(args [][]byte, now int64) (fault string) {
	for i := 0; i < len(args); i++ {
		option, more, ok := strings.ToLower(string(args[i])), i+1 < len(args), true
		switch {
		case option == "force":
			c.force = true
			continue
		case option == "justid":
			c.justID = true
			continue
		case !more:
			return "ERR Unrecognized XCLAIM option '" + string(args[i]) + "'"
		}
		i++
		n := int64(0)
		switch option {
		case "idle":
			if n, ok = integer(args[i]); !ok {
				return "ERR Invalid IDLE option argument for XCLAIM"
			}
			c.delivered = now - n
		case "time":
			if n, ok = integer(args[i]); !ok {
				return "ERR Invalid TIME option argument for XCLAIM"
			}
			c.delivered = n
		case "retrycount":
			if n, ok = integer(args[i]); !ok || n < 0 {
				return "ERR Invalid RETRYCOUNT option argument for XCLAIM"
			}
			c.retries = n
		case "lastid":
			if c.last, ok = redisstream.ParseID(args[i], 0); !ok {
				return errStreamID
			}
		default:
			return "ERR Unrecognized XCLAIM option '" + string(args[i-1]) + "'"
		}
	}
	if c.delivered < 0 || c.delivered > now {
		c.delivered = now
	}
	return ""
}

func xautoclaim(t *streamTxn) {
	args := t.call.args
	c := claimArgs{group: string(args[2]), consumer: string(args[3]), retries: -1, delivered: t.now}
	idle, ok := integer(args[4])
	if !ok {
		t.out.fail("ERR Invalid min-idle-time argument for XAUTOCLAIM")
		return
	}
	c.idle = max(idle, 0)
	from, fault := parseBound(args[5], true)
	if fault != "" {
		t.out.fail(fault)
		return
	}
	count := int64(100)
	for i := 6; i < len(args); i++ {
		switch option := strings.ToLower(string(args[i])); {
		case option == "count" && i+1 < len(args):
			i++
			if count, ok = integer(args[i]); !ok || count < 1 || count > math.MaxInt32 {
				t.out.fail("ERR COUNT must be > 0")
				return
			}
		case option == "justid":
			c.justID = true
		default:
			t.out.fail(errSyntax)
			return
		}
	}
	g := t.Group(c.group)
	if g == nil {
		t.out.fail(noGroup(t, c.group))
		return
	}
	var gone []redisstream.ID
	var claims []redisstream.Claim
	var next redisstream.ID
	out := reply{resp3: t.out.resp3}
	attempts := 10 * count
	n := 0
	g.EachPending(from, redisstream.MaxID, func(id redisstream.ID, _ *redisstream.Pending) bool {
		if attempts == 0 || count == 0 || t.fault != nil {
			next = id
			return false
		}
		attempts--
		if t.Entry(id) == nil {
			gone = append(gone, id)
			count--
		} else if c.tryClaim(t, g, id, &claims, &out) {
			n++
			count--
		}
		return true
	})
	t.applyClaims(g, &c, gone, claims)
	t.out.array(3)
	t.out.id(next)
	t.out.array(n)
	t.out.buf = append(t.out.buf, out.buf...)
	t.out.array(len(gone))
	for _, id := range gone {
		t.out.id(id)
	}
}
