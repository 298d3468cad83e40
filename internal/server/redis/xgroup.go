package redis

import (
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
	if t.Group(group) == nil && sub != "create" && sub != "destroy" {
		t.out.fail("NOGROUP No such consumer group '" + group + "' for key name '" + string(args[2]) + "'")
		return
	}
	switch sub {
	case "create", "setid":
		t.setGroup(a)
	case "destroy":
		t.out.bool(t.DestroyGroup(group))
	case "createconsumer":
		if created, err := t.CreateConsumer(api.RedisMember{Group: group, Consumer: string(args[4])}); !t.rejected(err) {
			t.out.bool(created)
		}
	case "delconsumer":
		t.out.int(int64(t.DeleteConsumer(api.RedisMember{Group: group, Consumer: string(args[4])})))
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
	case a.sub == "setid":
		t.SeekGroup(group, last, a.read)
		t.out.ok()
	case !t.rejected(t.CreateGroup(group, last, a.read)):
		t.out.ok()
	}
}

func xack(t *streamTxn) {
	group := string(t.call.args[2])
	if t.Group(group) == nil {
		t.out.int(0)
		return
	}
	list, ok := idsOf(t.call.args[3:])
	if !ok {
		t.out.fail(errStreamID)
		return
	}
	t.out.int(int64(t.Acknowledge(group, list)))
}
