package redis

import (
	"math"
	"slices"
	"strings"

	"github.com/quirelog/quire/internal/server/api"
)

// claimArgs holds the parsed arguments of XCLAIM or XAUTOCLAIM.
type claimArgs struct {
	api.RedisClaimOptions
	// from and count are the start and the size of the scan of XAUTOCLAIM.
	from  api.RedisID
	count int64
}

// newClaimArgs returns the group and the consumer of a claim command, with the default options.
func newClaimArgs(args [][]byte) claimArgs {
	member := api.RedisMember{Group: string(args[2]), Consumer: string(args[3])}
	return claimArgs{RedisClaimOptions: api.RedisClaimOptions{Member: member, Delivered: -1, RetryCount: -1}}
}

// claimed writes a claimed entry, or only its ID.
func (t *streamTxn) claimed(id api.RedisID, e *api.RedisEntry, justID bool) {
	if justID {
		t.out.id(id)
	} else {
		t.entry(id, e)
	}
}

// finishClaim completes the array of claimed entries and makes the claims take effect, unless the reply is too large.
func (t *streamTxn) finishClaim(c *api.RedisClaimer) {
	if t.fits() {
		t.out.insertArray(0, c.Claimed())
		c.Finish()
	}
}

func xclaim(t *streamTxn) {
	args := t.call.args
	a := newClaimArgs(args)
	if t.requireGroup(a.Group) == nil {
		return
	}
	var ok bool
	if a.MinIdle, ok = integer(args[4]); !ok {
		t.out.fail("ERR Invalid min-idle-time argument for XCLAIM")
		return
	}
	var list []api.RedisID
	for args = args[5:]; len(args) > 0; args = args[1:] {
		id, ok := api.ParseRedisID(args[0], 0)
		if !ok {
			break
		}
		list = append(list, id)
	}
	if fault := a.options(args, t.Now); fault != "" {
		t.out.fail(fault)
		return
	}
	c := t.BeginClaim(a.RedisClaimOptions)
	for i := 0; i < len(list) && t.fits(); i++ {
		if e := c.Claim(list[i]); e != nil {
			t.claimed(list[i], e, a.JustID)
		}
	}
	t.finishClaim(&c)
}

func (c *claimArgs) options(args [][]byte, now int64) (fault string) {
	for i := 0; i < len(args); i++ {
		option, more, ok := strings.ToLower(string(args[i])), i+1 < len(args), true
		switch {
		case option == "force":
			c.Force = true
			continue
		case option == "justid":
			c.JustID = true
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
			c.Delivered = now - n
		case "time":
			if n, ok = integer(args[i]); !ok {
				return "ERR Invalid TIME option argument for XCLAIM"
			}
			c.Delivered = n
		case "retrycount":
			if n, ok = integer(args[i]); !ok {
				return "ERR Invalid RETRYCOUNT option argument for XCLAIM"
			}
			c.RetryCount = n
		case "lastid":
			if c.LastID, ok = api.ParseRedisID(args[i], 0); !ok {
				return errStreamID
			}
		default:
			return "ERR Unrecognized XCLAIM option '" + string(args[i-1]) + "'"
		}
	}
	return ""
}

func parseXAutoClaim(args [][]byte) (c claimArgs, fault string) {
	c = newClaimArgs(args)
	c.count = 100
	var ok bool
	if c.MinIdle, ok = integer(args[4]); !ok {
		return c, "ERR Invalid min-idle-time argument for XAUTOCLAIM"
	}
	if c.from, fault = parseBound(args[5], true); fault != "" {
		return c, fault
	}
	for i := 6; i < len(args); i++ {
		switch option := strings.ToLower(string(args[i])); {
		case option == "count" && i+1 < len(args):
			i++
			if c.count, ok = integer(args[i]); !ok || c.count < 1 || c.count > math.MaxInt64/16 {
				return c, "ERR COUNT must be > 0"
			}
		case option == "justid":
			c.JustID = true
		default:
			return c, errSyntax
		}
	}
	return c, ""
}

// xautoclaim implements XAUTOCLAIM. It stops early, and returns the cursor from which to continue, once the reply
// reaches replyPageBytes or the server has no memory for more.
func xautoclaim(t *streamTxn, a claimArgs) {
	if t.requireGroup(a.Group) == nil {
		return
	}
	c := t.BeginClaim(a.RedisClaimOptions)
	hasRoom := func(e *api.RedisEntry) bool {
		return len(t.out.buf) < replyPageBytes && t.fault == nil && (c.Claimed() == 0 || a.JustID || t.hasMemoryFor(e))
	}
	next := c.Scan(a.from, a.count, hasRoom, func(id api.RedisID, e *api.RedisEntry) { t.claimed(id, e, a.JustID) })
	t.finishClaim(&c)
	var head reply
	head.array(3)
	head.id(next)
	t.out.buf = slices.Insert(t.out.buf, 0, head.buf...)
	t.out.array(len(c.Gone()))
	for _, id := range c.Gone() {
		t.out.id(id)
	}
}
