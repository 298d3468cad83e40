package redis

import (
	"strconv"
	"strings"

	"github.com/quirelog/quire/status"
)

// reply encodes a response in RESP2 or in RESP3, which has distinct types for maps, push messages and null.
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

// simple writes a simple string. It is not binary-safe and must not be used for user data.
func (r *reply) simple(text string) { r.line('+', text) }

func (r *reply) ok() { r.simple("OK") }

// fail writes an error reply. Clients interpret its first word as an error code. Line breaks would terminate
// the reply, so they are replaced with spaces.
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

// texts writes an array of strings.
func (r *reply) texts(list ...string) {
	r.array(len(list))
	for _, s := range list {
		r.text(s)
	}
}

// statusSet writes a set of simple strings.
func (r *reply) statusSet(list ...string) {
	if r.resp3 {
		r.head('~', len(list))
	} else {
		r.array(len(list))
	}
	for _, s := range list {
		r.simple(s)
	}
}

// verbatim writes text that an interactive client should print without quoting.
func (r *reply) verbatim(s string) {
	if !r.resp3 {
		r.text(s)
		return
	}
	r.head('=', len("txt:")+len(s))
	r.buf = append(r.buf, "txt:"+s+"\r\n"...)
}

func (r *reply) isError() bool { return len(r.buf) > 0 && r.buf[0] == '-' }

// isNull reports whether the reply is a missing string.
func (r *reply) isNull() bool {
	return len(r.buf) > 1 && (r.buf[0] == '_' || r.buf[0] == '$' && r.buf[1] == '-')
}

// null writes the reply for a missing string.
func (r *reply) null() { r.none("$-1\r\n") }

func (r *reply) nullArray() { r.none("*-1\r\n") }

func (r *reply) none(resp2 string) {
	if r.resp3 {
		resp2 = "_\r\n"
	}
	r.buf = append(r.buf, resp2...)
}

func (r *reply) array(n int) { r.head('*', n) }

// mapHeader starts a map of n key-value pairs. RESP2 encodes it as a flat array of 2n elements.
func (r *reply) mapHeader(n int) {
	if r.resp3 {
		r.head('%', n)
		return
	}
	r.head('*', 2*n)
}

// intField writes a map entry with an integer value.
func (r *reply) intField(name string, n int64) {
	r.text(name)
	r.int(n)
}

// push starts an out-of-band message of n elements.
func (r *reply) push(n int) {
	if r.resp3 {
		r.head('>', n)
		return
	}
	r.head('*', n)
}

// brokerError translates a broker error into a Redis error reply. Clients automatically retry after TRYAGAIN,
// so that code is used only if the command had no effect.
func (r *reply) brokerError(err error) {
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
	case row.Retryable && row.Outcome == status.NotApplied:
		prefix = "TRYAGAIN "
	}
	hint := (&status.Error{Code: code, Reason: status.ReasonOf(err)}).Hint()
	text := prefix + err.Error() + "; " + hint
	if row.Outcome == status.MaybeApplied && !strings.Contains(hint, " may ") {
		text += "; a write may have been applied"
	}
	r.fail(text)
}
