package redis

import (
	"slices"
	"strings"

	"github.com/quirelog/quire/internal/server/api"
)

// requireGroup returns the named group. If there is none, it writes an error and returns nil.
func (t *streamTxn) requireGroup(name string) *api.RedisGroup {
	g := t.Group(name)
	if g == nil {
		t.out.fail("NOGROUP No such key '" + string(t.call.args[1]) + "' or consumer group '" + name + "'")
	}
	return g
}

// xgroupArgs holds the subcommand and the options of XGROUP.
type xgroupArgs struct {
	sub      string
	read     int64
	mkstream bool
}

func parseXGroup(args [][]byte) (a xgroupArgs, fault string) {
	a = xgroupArgs{sub: strings.ToLower(string(args[1])), read: -1}
	for i, ok := 5, true; i < len(args); i++ {
		switch option := strings.ToLower(string(args[i])); {
		case option == "mkstream" && a.sub == "create":
			a.mkstream = true
		case option == "entriesread" && i+1 < len(args):
			i++
			if a.read, ok = integer(args[i]); !ok {
				return a, errInteger
			}
			if a.read < -1 {
				return a, "ERR value for ENTRIESREAD must be positive or -1"
			}
		default:
			return a, subcommandSyntaxError(args)
		}
	}
	return a, ""
}

func xgroup(t *streamTxn, a xgroupArgs) {
	args := t.call.args
	sub, group := a.sub, string(args[3])
	if !t.Exists && !a.mkstream {
		t.out.fail("ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM " +
			"option to create an empty stream automatically.")
		return
	}
	g := t.Group(group)
	if g == nil && sub != "create" && sub != "destroy" {
		t.out.fail("NOGROUP No such consumer group '" + group + "' for key name '" + string(args[2]) + "'")
		return
	}
	switch sub {
	case "create", "setid":
		t.setGroup(a)
	case "destroy":
		if g != nil {
			t.emit(api.DropGroupEvent(group))
		}
		t.out.bool(g != nil)
	case "createconsumer":
		made := g.Consumer(string(args[4])) == nil
		if made && t.full() {
			return
		}
		if made {
			t.emit(api.AddConsumerEvent(group, string(args[4]), t.now))
		}
		t.out.bool(made)
	case "delconsumer":
		pending := 0
		if c := g.Consumer(string(args[4])); c != nil {
			pending = c.Pending
			t.emit(api.DropConsumerEvent(group, string(args[4])))
		}
		t.out.int(int64(pending))
	}
}

// setGroup implements XGROUP CREATE and XGROUP SETID.
func (t *streamTxn) setGroup(a xgroupArgs) {
	args := t.call.args
	last, ok := api.RedisID{}, true
	switch string(args[4]) {
	case "$":
		last = t.Last
	case "-":
	case "+":
		last = api.MaxRedisID
	default:
		last, ok = api.ParseRedisID(args[4], 0)
	}
	switch group := string(args[3]); {
	case len(args) > 8:
		t.out.fail(subcommandSyntaxError(args))
	case !ok:
		t.out.fail(errStreamID)
	case a.sub == "create" && t.Group(group) != nil:
		t.out.fail("BUSYGROUP Consumer Group name already exists")
	case a.sub == "create" && len(t.Groups()) > 0 && t.full(): // the first group may be needed to drain the stream
	default:
		t.emit(api.SetGroupEvent(group, last, a.read))
		t.out.ok()
	}
}

func xack(t *streamTxn) {
	group := string(t.call.args[2])
	g := t.Group(group)
	if g == nil {
		t.out.int(0)
		return
	}
	list, ok := idsOf(t.call.args[3:])
	if !ok {
		t.out.fail(errStreamID)
		return
	}
	slices.SortFunc(list, api.RedisID.Compare)
	list = slices.DeleteFunc(slices.Compact(list), func(id api.RedisID) bool { return g.Pending(id) == nil })
	if len(list) > 0 {
		t.emit(api.AcknowledgeEvent(group, list))
	}
	t.out.int(int64(len(list)))
}
