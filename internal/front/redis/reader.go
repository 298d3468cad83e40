package redis

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
)

// Limits of a command. What is beyond them ends the connection: nobody can say where the next command begins.
const (
	// maxArguments bounds the arguments of a command, as Redis does.
	maxArguments = 1 << 20
	// maxCommandBytes bounds a command, and so each of its arguments. It is far above the largest value of a
	// topic, so that a value which is too large gets an answer that says so.
	maxCommandBytes = 64 << 20
	// maxInline bounds a line, whether it is a command or has a length.
	maxInline = 64 << 10
	// Before a login a command is small.
	strangerArguments = 10
	strangerBytes     = 16 << 10
)

// protocolError ends a connection. Its text is that of Redis, on which clients and their tests rely.
type protocolError string

func (e protocolError) Error() string { return "Protocol error: " + string(e) }

// errAttack is a request of HTTP: a page in a browser can have one sent here.
var errAttack = errors.New("a request of HTTP, not of Redis")

// span is where an argument stands, counted from the begin of its command.
type span struct{ from, to int }

// reader takes commands from a connection. Arguments are slices of its buffer and valid until the next call
// of fill. Memory grows with the bytes that have come, not with the lengths that they announce.
type reader struct {
	src io.Reader
	buf []byte
	// buf[start:end] has come and is not taken yet.
	start, end int

	// What is known of the command that begins at start, if a part of it has come: where to go on, how many
	// arguments are missing, -1 for not known, the length of the next one, -1 for not known, and the spans of those before.
	at, missing, length int
	spans               []span
	// stranger: nobody has logged in yet.
	stranger bool
	// borrow takes memory for commands that are larger than most, or gives it back. It says whether there is any.
	borrow func(bytes int) bool
}

// idleBuffer is what a connection keeps between commands.
const idleBuffer = 16 << 10

func newReader(src io.Reader) *reader {
	return &reader{src: src, buf: make([]byte, idleBuffer), missing: -1, length: -1, borrow: func(int) bool { return true }}
}

// release gives back the memory that is above that of an idle connection.
func (r *reader) release() {
	r.borrow(idleBuffer - len(r.buf))
	r.buf = nil
}

// fill reads what has come, and waits for something to come. It makes all arguments before invalid.
func (r *reader) fill() error {
	switch {
	case r.start == r.end && r.at == 0:
		r.start, r.end = 0, 0
		if len(r.buf) > 4*idleBuffer {
			r.release()
			r.buf = make([]byte, idleBuffer)
		}
	case r.end == len(r.buf) && r.start > 0:
		r.end = copy(r.buf, r.buf[r.start:r.end])
		r.start = 0
	case r.end == len(r.buf):
		if r.end >= maxCommandBytes+maxInline {
			return protocolError("the command is too large")
		}
		if !r.borrow(len(r.buf)) {
			return protocolError("the commands of all clients take too much memory: send less at once")
		}
		r.buf = slices.Concat(r.buf, make([]byte, len(r.buf)))
	}
	n, err := r.src.Read(r.buf[r.end:])
	r.end += n
	if n > 0 {
		return nil
	}
	return err
}

// next takes a command into args. It says false if no whole one has come yet. A command without arguments is
// an empty line, which clients may send.
func (r *reader) next(args [][]byte) ([][]byte, bool, error) {
	if r.start == r.end {
		return args, false, nil
	}
	if r.buf[r.start] != '*' {
		return r.inline(args)
	}
	if whole, err := r.array(); !whole || err != nil {
		return args, false, err
	}
	command := r.buf[r.start:r.end]
	for _, s := range r.spans {
		args = append(args, command[s.from:s.to:s.to])
	}
	r.taken()
	return args, true, nil
}

// taken goes behind the command.
func (r *reader) taken() {
	r.start += r.at
	r.at, r.missing, r.length = 0, -1, -1
	if r.spans = r.spans[:0]; cap(r.spans) > 1024 {
		r.spans = nil
	}
}

// array goes on with a command that is an array of strings, and says whether all of it has come.
func (r *reader) array() (whole bool, err error) {
	if r.missing < 0 {
		n, ok, err := r.number("mbulk count string", "multibulk length")
		if !ok || err != nil {
			return false, err
		}
		if n > maxArguments {
			return false, protocolError("invalid multibulk length")
		}
		if r.stranger && n > strangerArguments {
			return false, protocolError("unauthenticated multibulk length")
		}
		r.missing = max(n, 0)
	}
	for r.missing > 0 {
		if whole, err = r.argument(); !whole || err != nil {
			return false, err
		}
	}
	return true, nil
}

// argument goes on with the next argument.
func (r *reader) argument() (whole bool, err error) {
	if r.length < 0 {
		if r.start+r.at == r.end {
			return false, nil
		}
		if c := r.buf[r.start+r.at]; c != '$' {
			return false, protocolError(fmt.Sprintf("expected '$', got '%s'", printable(c)))
		}
		n, ok, err := r.number("bulk count string", "bulk length")
		switch {
		case !ok || err != nil:
			return false, err
		case n < 0 || r.at+n > maxCommandBytes:
			return false, protocolError("invalid bulk length")
		case r.stranger && n > strangerBytes:
			return false, protocolError("unauthenticated bulk length")
		}
		r.length = n
	}
	if r.end-r.start < r.at+r.length+2 {
		return false, nil
	}
	r.spans = append(r.spans, span{r.at, r.at + r.length})
	r.at += r.length + 2
	r.length = -1
	r.missing--
	return true, nil
}

func printable(c byte) string {
	if c < ' ' || c > '~' {
		return " "
	}
	return string(c)
}

// number reads the number of a line that begins with its type.
func (r *reader) number(line, what string) (n int, ok bool, err error) {
	rest := r.buf[r.start+r.at : r.end]
	for i := 1; i < min(len(rest)-1, 6); i++ { // as nearly all are
		if c := rest[i]; c == '\r' && i > 1 {
			r.at += i + 2
			return n, true, nil
		} else if n = 10*n + int(c-'0'); c < '0' || c > '9' {
			break
		}
	}
	i := bytes.IndexByte(rest, '\r')
	if i < 0 || i+1 == len(rest) {
		if len(rest) > maxInline {
			return 0, false, protocolError("too big " + line)
		}
		return 0, false, nil
	}
	n, err = strconv.Atoi(string(rest[1:i]))
	if err != nil || i > 32 {
		return 0, false, protocolError("invalid " + what)
	}
	r.at += i + 2
	return n, true, nil
}

// inline takes a command that is a line of words, as people type it.
func (r *reader) inline(args [][]byte) ([][]byte, bool, error) {
	rest := r.buf[r.start:r.end]
	i := bytes.IndexByte(rest[min(r.at, len(rest)):], '\n')
	if i < 0 {
		if r.at = len(rest); r.at > maxInline {
			return args, false, protocolError("too big inline request")
		}
		return args, false, nil
	}
	i += r.at
	r.at = i + 1
	words, ok := split(bytes.TrimSuffix(rest[:i], []byte("\r")))
	switch {
	case !ok:
		return args, false, protocolError("unbalanced quotes in request")
	case len(words) > 0 && (bytes.EqualFold(words[0], []byte("post")) || bytes.EqualFold(words[0], []byte("host:"))):
		return args, false, errAttack
	}
	r.taken()
	return append(args, words...), true, nil
}

// split gives the words of a line. Words may be in quotes: in double ones \n, \x41 and the like have their
// meaning, in single ones only \'.
func split(line []byte) (words [][]byte, ok bool) {
	for {
		line = bytes.TrimLeft(line, " \t\r\n\v\f\x00")
		if len(line) == 0 {
			return words, true
		}
		word, rest, ok := word(line)
		if !ok {
			return nil, false
		}
		words, line = append(words, word), rest
	}
}

func word(line []byte) (word, rest []byte, ok bool) {
	word = []byte{}
	quote := byte(0)
	for i := 0; i < len(line); i++ {
		c := line[i]
		switch {
		case quote == 0 && bytes.IndexByte([]byte(" \t\r\n\x00"), c) >= 0:
			return word, line[i:], true
		case quote == 0 && (c == '"' || c == '\''):
			quote = c
		case quote != 0 && c == quote:
			if i+1 < len(line) && bytes.IndexByte([]byte(" \t\r\n\v\f\x00"), line[i+1]) < 0 {
				return nil, nil, false
			}
			return word, line[i+1:], true
		case c == '\\' && quote == '\'' && i+1 < len(line) && line[i+1] == '\'':
			i++
			word = append(word, '\'')
		case c == '\\' && quote == '"' && i+1 < len(line):
			c, n := escaped(line[i+1:])
			word = append(word, c)
			i += n
		default:
			word = append(word, c)
		}
	}
	return word, nil, quote == 0
}

// escaped is the byte that stands behind a backslash, and how many bytes say so.
func escaped(s []byte) (c byte, n int) {
	if s[0] == 'x' && len(s) > 2 {
		if b, err := strconv.ParseUint(string(s[1:3]), 16, 8); err == nil {
			return byte(b), 3
		}
	}
	if i := bytes.IndexByte([]byte("nrtba"), s[0]); i >= 0 {
		return "\n\r\t\b\a"[i], 1
	}
	return s[0], 1
}
