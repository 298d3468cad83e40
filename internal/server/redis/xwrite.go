package redis

import (
	"bytes"
	"strings"

	"github.com/quirelog/quire/internal/server/api"
)

// Error replies of stream commands, with the same text as in Redis.
const (
	errStreamID     = "ERR Invalid stream ID specified as stream command argument"
	errMaxLen       = "ERR The MAXLEN argument must be >= 0."
	errTrimLimit    = "ERR The LIMIT argument must be >= 0."
	errTrimBoth     = "ERR syntax error, MAXLEN and MINID options at the same time are not compatible"
	errTrimNone     = "ERR syntax error, XTRIM must be called with a trimming strategy"
	errLimitAlone   = "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy"
	errLimitExact   = "ERR syntax error, LIMIT cannot be used without the special ~ option"
	errSetIDDeleted = "ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id"
)

// writeArgs holds the parsed arguments of XADD or XTRIM.
type writeArgs struct {
	api.RedisAddOptions
	// rest holds the arguments after the options.
	rest [][]byte
}

// parseWriteArgs parses the options of XTRIM or, if add is set, those of XADD, which precede the ID.
func parseWriteArgs(args [][]byte, add bool) (t writeArgs, fault string) {
	limited, about := false, false
	i := 0
	for ; i < len(args); i++ {
		more := len(args) - i - 1
		option := strings.ToLower(string(args[i]))
		switch {
		case add && option == "nomkstream":
			t.MustExist = true
			continue
		case (option == "maxlen" || option == "minid") && more > 0:
			if t.Trim.ByLength || t.Trim.ByID {
				return t, errTrimBoth
			}
			i++
			if about = string(args[i]) == "~"; (about || string(args[i]) == "=") && more > 1 {
				i++
			}
			ok := true
			if t.Trim.ByLength, t.Trim.ByID = option == "maxlen", option == "minid"; t.Trim.ByID {
				if t.Trim.MinID, ok = api.ParseRedisID(args[i], 0); !ok {
					return t, errStreamID
				}
			} else if t.Trim.MaxLen, ok = integer(args[i]); !ok {
				return t, errInteger
			} else if t.Trim.MaxLen < 0 {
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
			t.Trim.Limit, limited = n, true
			continue
		case !add:
			return t, errSyntax
		}
		break
	}
	t.rest = args[i:]
	switch trims := t.Trim.ByLength || t.Trim.ByID; {
	case limited && !trims:
		return t, errLimitAlone
	case !add && !trims:
		return t, errTrimNone
	case limited && !about:
		return t, errLimitExact
	}
	return t, ""
}

func xadd(t *streamTxn) {
	how, fault := parseWriteArgs(t.call.args[2:], true)
	switch {
	case fault != "":
		t.out.fail(fault)
		return
	case len(how.rest) > 0 && !how.parseID(how.rest[0]):
		t.out.fail(errStreamID)
		return
	case len(how.rest) < 3 || len(how.rest)%2 == 0:
		t.out.fail("ERR wrong number of arguments for 'xadd' command")
		return
	}
	switch id, added, err := t.Add(&how.RedisAddOptions, how.rest[1:]); {
	case t.rejected(err):
	case added:
		t.out.id(id)
	default:
		t.out.null()
	}
}

// parseID parses the ID argument of XADD, which may also be "*" or "<ms>-*", and reports whether it is valid.
func (t *writeArgs) parseID(arg []byte) (ok bool) {
	if t.AutoID = string(arg) == "*"; t.AutoID {
		return true
	}
	arg, t.AutoSeq = bytes.CutSuffix(arg, []byte("-*"))
	t.ID, ok = api.ParseRedisID(arg, 0)
	return ok && (!t.AutoSeq || bytes.IndexByte(arg, '-') < 0)
}

func xtrim(t *streamTxn) {
	how, fault := parseWriteArgs(t.call.args[2:], false)
	if fault != "" {
		t.out.fail(fault)
		return
	}
	t.out.int(t.Trim(&how.Trim))
}

func xdel(t *streamTxn) {
	list, ok := idsOf(t.call.args[2:])
	if !ok && t.Exists {
		t.out.fail(errStreamID)
		return
	}
	t.out.int(int64(t.Delete(list)))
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
	if !t.rejected(t.SetID(last, deleted, added)) {
		t.out.ok()
	}
}

// id writes a stream ID as a bulk string.
func (r *reply) id(id api.RedisID) {
	var room [48]byte
	r.bulk(id.Append(room[:0]))
}
