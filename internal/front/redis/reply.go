package redis

import (
	"strconv"
	"strings"

	"github.com/quirelog/quire/status"
)

// reply is an answer in the protocol that its connection speaks: RESP2, or RESP3 with types of its own for maps,
// pushes and nothing.
type reply struct {
	buf   []byte
	resp3 bool
}

func (r *reply) line(kind byte, text string) {
	r.buf = append(r.buf, kind)
	r.buf = append(r.buf, text...)
	r.buf = append(r.buf, '\r', '\n')
}

func (r *reply) head(kind byte, n int) {
	r.buf = append(r.buf, kind)
	r.buf = strconv.AppendInt(r.buf, int64(n), 10)
	r.buf = append(r.buf, '\r', '\n')
}

// simple is a short text that is no data of users.
func (r *reply) simple(text string) { r.line('+', text) }

func (r *reply) ok() { r.simple("OK") }

// fail answers with an error. Its first word is a code that clients look at. Line ends would end it.
func (r *reply) fail(text string) {
	r.line('-', strings.NewReplacer("\r", " ", "\n", " ").Replace(text))
}

func (r *reply) int(n int64) {
	r.buf = append(r.buf, ':')
	r.buf = strconv.AppendInt(r.buf, n, 10)
	r.buf = append(r.buf, '\r', '\n')
}

func (r *reply) bool(b bool) {
	if b {
		r.int(1)
		return
	}
	r.int(0)
}

func (r *reply) bulk(b []byte) {
	r.head('$', len(b))
	r.buf = append(r.buf, b...)
	r.buf = append(r.buf, '\r', '\n')
}

func (r *reply) text(s string) {
	r.head('$', len(s))
	r.buf = append(r.buf, s...)
	r.buf = append(r.buf, '\r', '\n')
}

// null is the answer for a string that is not there, nullArray for a list.
func (r *reply) null() { r.none("$-1\r\n") }

func (r *reply) nullArray() { r.none("*-1\r\n") }

func (r *reply) none(resp2 string) {
	if r.resp3 {
		resp2 = "_\r\n"
	}
	r.buf = append(r.buf, resp2...)
}

func (r *reply) array(n int) { r.head('*', n) }

// pairs begins a map, whose keys and values follow each other. In RESP2 it is an array of both.
func (r *reply) pairs(n int) {
	if r.resp3 {
		r.head('%', n)
		return
	}
	r.head('*', 2*n)
}

// count is a pair whose value is a number.
func (r *reply) count(name string, n int64) {
	r.text(name)
	r.int(n)
}

// push begins a message that no command has asked for.
func (r *reply) push(n int) {
	if r.resp3 {
		r.head('>', n)
		return
	}
	r.head('*', n)
}

// fault answers with an error of the broker. Clients try again by themselves what begins with TRYAGAIN, which is only
// what had no effect.
func (r *reply) fault(err error) {
	code := status.CodeOf(err)
	row := status.Lookup(code)
	prefix := "ERR "
	if partial, ok := err.(partialError); ok {
		r.fail(prefix + partial.Error())
		return
	}
	switch {
	case code == status.WrongTopicType:
		r.fail(errWrongType)
		return
	case code == status.NotPermitted:
		prefix = "NOPERM "
	case code == status.DiskFull, code == status.Quota && status.RetryAfterOf(err) == 0:
		prefix = "OOM "
	case row.Retryable && row.Outcome == status.No:
		prefix = "TRYAGAIN "
	}
	text := prefix + err.Error() + "; " + row.Do
	if row.Outcome == status.Maybe && !strings.Contains(row.Do, " may ") {
		text += "; a write may have been applied"
	}
	r.fail(text)
}
