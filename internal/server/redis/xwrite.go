package redis

import (
	"bytes"
	"strings"

	"github.com/quirelog/quire/internal/server/api"
)

// Error replies of stream commands, with the same text as in Redis.
const (
	errStreamID     = "ERR Invalid stream ID specified as stream command argument"
	errIDZero       = "ERR The ID specified in XADD must be greater than 0-0"
	errIDTooSmall   = "ERR The ID specified in XADD is equal or smaller than the target stream top item"
	errIDExhausted  = "ERR The stream has exhausted the last possible ID, unable to add more items"
	errMaxLen       = "ERR The MAXLEN argument must be >= 0."
	errTrimLimit    = "ERR The LIMIT argument must be >= 0."
	errTrimBoth     = "ERR syntax error, MAXLEN and MINID options at the same time are not compatible"
	errTrimNone     = "ERR syntax error, XTRIM must be called with a trimming strategy"
	errLimitAlone   = "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy"
	errLimitExact   = "ERR syntax error, LIMIT cannot be used without the special ~ option"
	errNoSuchKey    = "ERR no such key"
	errSetIDDeleted = "ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id"
	errSetIDTop     = "ERR The ID specified in XSETID is smaller than the target stream top item"
	errSetIDAdded   = "ERR The entries_added specified in XSETID is smaller than the target stream length"
)

// trimOptions holds the parsed options of XADD or XTRIM.
type trimOptions struct {
	byLength, byID bool
	length         int64
	first          api.RedisID
	limit          int64 // maximum number of entries to remove; 0 means no limit
	create         bool  // create a missing stream; cleared by NOMKSTREAM
	// rest holds the arguments after the options.
	rest [][]byte
}

// parseTrimOptions parses the options of XTRIM or, if add is set, those of XADD, which precede the ID.
func parseTrimOptions(args [][]byte, add bool) (t trimOptions, fault string) {
	t.create = true
	limited, about := false, false
	i := 0
	for ; i < len(args); i++ {
		more := len(args) - i - 1
		option := strings.ToLower(string(args[i]))
		switch {
		case add && option == "nomkstream":
			t.create = false
			continue
		case (option == "maxlen" || option == "minid") && more > 0:
			if t.byLength || t.byID {
				return t, errTrimBoth
			}
			i++
			if about = string(args[i]) == "~"; (about || string(args[i]) == "=") && more > 1 {
				i++
			}
			ok := true
			if t.byLength, t.byID = option == "maxlen", option == "minid"; t.byID {
				if t.first, ok = api.ParseRedisID(args[i], 0); !ok {
					return t, errStreamID
				}
			} else if t.length, ok = integer(args[i]); !ok {
				return t, errInteger
			} else if t.length < 0 {
				return t, errMaxLen
			}
			continue
		case option == "limit" && more > 0:
			i++
			n, ok := integer(args[i])
			if !ok {
				return t, errInteger
			}
			if n < 0 {
				return t, errTrimLimit
			}
			t.limit, limited = n, true
			continue
		case !add:
			return t, errSyntax
		}
		break
	}
	t.rest = args[i:]
	switch trims := t.byLength || t.byID; {
	case limited && !trims:
		return t, errLimitAlone
	case !add && !trims:
		return t, errTrimNone
	case limited && !about:
		return t, errLimitExact
	}
	return t, ""
}

// makesRoom reports whether an XADD with these options removes at least one entry of s.
func (t *trimOptions) makesRoom(s *api.RedisStream) bool {
	return t.byLength && t.length <= int64(s.Len()) || t.byID && s.Len() > 0 && s.First().Compare(t.first) < 0
}

// trim removes the oldest entries as the options require and returns how many it removed.
func (t *streamTxn) trim(how *trimOptions) int64 {
	if !how.byLength && !how.byID {
		return 0
	}
	first, n := api.RedisID{}, int64(0)
	over := int64(t.Len()) - how.length
	t.Each(api.RedisID{}, api.MaxRedisID, func(id api.RedisID, _ *api.RedisEntry) bool {
		if how.byLength && n >= over || how.byID && id.Compare(how.first) >= 0 || how.limit > 0 && n == how.limit {
			return false
		}
		first = id
		n++
		return true
	})
	if n > 0 {
		if next, ok := first.Next(); ok {
			t.emit(api.TrimEvent(next))
		} else {
			// The last entry to remove has the highest possible ID. A trim removes only entries below a given ID,
			// so remove this one separately.
			t.emit(api.TrimEvent(first))
			t.emit(api.RemoveEvent([]api.RedisID{first}))
		}
	}
	return n
}

func xadd(t *streamTxn) {
	args := t.call.args[2:]
	how, fault := parseTrimOptions(args, true)
	var id api.RedisID
	idFault := ""
	if fault == "" && len(how.rest) > 0 {
		id, idFault = t.nextID(how.rest[0])
	}
	switch {
	case fault != "":
		t.out.fail(fault)
		return
	case idFault != errStreamID && (len(how.rest) < 3 || len(how.rest)%2 == 0):
		t.out.fail("ERR wrong number of arguments for 'xadd' command")
		return
	case idFault != "":
		t.out.fail(idFault)
		return
	case !t.Exists && !how.create:
		t.out.null()
		return
	case !how.makesRoom(t.RedisStream) && t.full():
		return
	}
	t.emit(api.AddEvent(id, how.rest[1:]))
	t.trim(&how)
	t.out.id(id)
}

// nextID resolves and validates the ID argument of XADD. "*" generates an ID from the current time, and
// "<ms>-*" generates only the sequence number.
func (t *streamTxn) nextID(arg []byte) (id api.RedisID, fault string) {
	ms, auto := bytes.CutSuffix(arg, []byte("-*"))
	switch {
	case string(arg) == "*":
		id = api.RedisID{Ms: uint64(t.now)}
		if id.Compare(t.Last) > 0 {
			return id, ""
		}
		next, ok := t.Last.Next()
		if !ok {
			return id, errIDExhausted
		}
		return next, ""
	case auto:
		ok := false
		if id, ok = api.ParseRedisID(ms, 0); !ok || bytes.IndexByte(ms, '-') >= 0 {
			return id, errStreamID
		}
		if id.Ms == t.Last.Ms {
			next, ok := t.Last.Next()
			if !ok || next.Ms != id.Ms {
				return id, errIDTooSmall
			}
			return next, ""
		}
	default:
		ok := false
		if id, ok = api.ParseRedisID(arg, 0); !ok {
			return id, errStreamID
		}
		if id == (api.RedisID{}) {
			return id, errIDZero
		}
	}
	if _, ok := t.Last.Next(); !ok {
		return id, errIDExhausted
	}
	if id.Compare(t.Last) <= 0 {
		return id, errIDTooSmall
	}
	return id, ""
}

func xtrim(t *streamTxn) {
	how, fault := parseTrimOptions(t.call.args[2:], false)
	if fault != "" {
		t.out.fail(fault)
		return
	}
	t.out.int(t.trim(&how))
}

func xdel(t *streamTxn) {
	list, ok := idsOf(t.call.args[2:])
	if !ok && t.Exists {
		t.out.fail(errStreamID)
		return
	}
	var there []api.RedisID
	seen := map[api.RedisID]bool{}
	for _, id := range list {
		if t.Entry(id) != nil && !seen[id] {
			there, seen[id] = append(there, id), true
		}
	}
	if len(there) > 0 {
		t.emit(api.RemoveEvent(there))
	}
	t.out.int(int64(len(there)))
}

func idsOf(args [][]byte) (list []api.RedisID, ok bool) {
	for _, a := range args {
		id, ok := api.ParseRedisID(a, 0)
		if !ok {
			return nil, false
		}
		list = append(list, id)
	}
	return list, true
}

func xsetid(t *streamTxn) {
	args := t.call.args
	last, ok := api.ParseRedisID(args[2], 0)
	if !ok {
		t.out.fail(errStreamID)
		return
	}
	added, deleted := int64(-1), api.RedisID{}
	for i := 3; i < len(args); i += 2 {
		option := strings.ToLower(string(args[i]))
		switch {
		case option == "entriesadded" && i+1 < len(args):
			if added, ok = integer(args[i+1]); !ok {
				t.out.fail(errInteger)
				return
			}
			if added < 0 {
				t.out.fail("ERR entries_added must be positive")
				return
			}
		case option == "maxdeletedid" && i+1 < len(args):
			if deleted, ok = api.ParseRedisID(args[i+1], 0); !ok {
				t.out.fail(errStreamID)
				return
			}
			if last.Compare(deleted) < 0 {
				t.out.fail(errSetIDDeleted)
				return
			}
		default:
			t.out.fail(errSyntax)
			return
		}
	}
	top := api.RedisID{}
	t.EachReverse(api.RedisID{}, api.MaxRedisID, func(id api.RedisID, _ *api.RedisEntry) bool {
		top = id
		return false
	})
	switch {
	case !t.Exists:
		t.out.fail(errNoSuchKey)
		return
	case last.Compare(t.Deleted) < 0:
		t.out.fail("ERR The ID specified in XSETID is smaller than current max_deleted_entry_id")
		return
	case last.Compare(top) < 0:
		t.out.fail(errSetIDTop)
		return
	case added >= 0 && added < int64(t.Len()):
		t.out.fail(errSetIDAdded)
		return
	}
	if added < 0 {
		added = int64(t.Added)
	}
	if deleted == (api.RedisID{}) {
		deleted = t.Deleted
	}
	t.emit(api.SetLastEvent(last, deleted, uint64(added)))
	t.out.ok()
}

// id writes a stream ID as a bulk string.
func (r *reply) id(id api.RedisID) {
	var room [48]byte
	r.bulk(id.Append(room[:0]))
}
