package redis

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strconv"
)

// A command that exceeds one of these limits is skipped as it arrives and gets an error reply.
const (
	// maxArgumentBytes is the size of the largest value that a topic accepts.
	maxArgumentBytes = maxStringBytes
	// maxCommandBytes limits the size of a whole command.
	maxCommandBytes = 64 << 20
	// Running a command takes about argumentOverhead bytes of memory for each argument. The parser reserves
	// that memory for argumentsPerReservation arguments at a time, and reserves none for a command with fewer
	// arguments than that.
	argumentOverhead        = 256
	argumentsPerReservation = 256
)

// Input that exceeds one of these limits is a protocol error, as in Redis.
const (
	// maxArguments limits the number of arguments of a command, and maxBulkBytes the length of each.
	maxArguments = 1 << 20
	maxBulkBytes = 512 << 20
	// maxInline limits the length of an inline command or of a RESP length line.
	maxInline = 64 << 10
	// maxUnauthArguments and maxUnauthBytes limit the number and size of arguments before authentication.
	maxUnauthArguments = 10
	maxUnauthBytes     = 16 << 10
)

// protocolError is malformed input, which closes the connection. Its text matches Redis, because clients and
// their tests depend on it.
type protocolError string

func (e protocolError) Error() string { return "Protocol error: " + string(e) }

// limitError reports well-formed input that was not run because of its size.
type limitError string

func (e limitError) Error() string { return string(e) }

const errCommandMemory limitError = "command memory limit reached across all clients: " +
	"send smaller commands or shorter pipelines"

// errHTTPRequest reports an HTTP request on the Redis port. A web page can make a browser send one to smuggle
// in commands.
var errHTTPRequest = errors.New("received an HTTP request on the Redis port")

// span is the position of an argument, relative to the start of its command.
type span struct{ from, to int }

// reader is an incremental RESP command parser. The arguments that it returns point into its buffer and are
// valid until the next call to fill. The buffer grows with the bytes actually received, not with the lengths
// that the client announces.
type reader struct {
	src io.Reader
	buf []byte
	// buf[start:end] has been received but not consumed.
	start, end int

	// These fields are the parser's state for a partially received command. The field "at" is the offset in the
	// command at which parsing resumes, "missing" is the number of arguments still to parse, and "length" is
	// the size of the next one; the last two are -1 until known. "spans" locates the arguments parsed so far.
	at, missing, length int
	spans               []span
	// rejected is the reason why the current command is being skipped. skip is the number of bytes of the
	// current argument that are still to be discarded.
	rejected error
	skip     int
	// reservedCurrent is the memory reserved for the arguments of the command that is being parsed.
	// reservedParsed is the same for the commands that were parsed since the last call to releaseParsed.
	reservedCurrent, reservedParsed int
	// unauthenticated enables the smaller limits that apply before login.
	unauthenticated bool
	// reserve accounts for growing the buffer beyond idleBufferBytes, and reports whether the memory is
	// available. A negative size releases memory.
	reserve func(bytes int) bool
	// hasSpare reports whether the server can spare this much more memory for a buffer that is useful but not needed.
	hasSpare func(bytes int) bool
}

const (
	// idleBufferBytes is the initial size of the read buffer, to which a large buffer shrinks between commands.
	idleBufferBytes = 16 << 10
	// keptBufferBytes is the size of the largest buffer that never shrinks.
	keptBufferBytes = 4 * idleBufferBytes
	// pipelineBufferBytes is the size to which the buffer grows for a pipeline, and which it keeps while there is spare
	// memory. A round holds only the commands in the buffer, and each round of writes waits for a commit.
	pipelineBufferBytes = 8 * idleBufferBytes
)

func newReader(src io.Reader) *reader {
	unlimited := func(int) bool { return true }
	return &reader{src: src, buf: make([]byte, idleBufferBytes), missing: -1, length: -1, reserve: unlimited, hasSpare: unlimited}
}

// release drops the buffer and returns its reserved memory.
func (r *reader) release() {
	r.reserve(idleBufferBytes - len(r.buf) - r.reservedCurrent - r.reservedParsed)
	r.buf, r.reservedCurrent, r.reservedParsed = nil, 0, 0
}

// releaseParsed releases the memory reserved for running the commands parsed so far. It reports whether any of
// them may have been large, either in bytes or in its number of arguments.
func (r *reader) releaseParsed() (large bool) {
	if r.reservedParsed == 0 {
		return len(r.buf) > keptBufferBytes
	}
	r.reserve(-r.reservedParsed)
	r.reservedParsed = 0
	return true
}

// inCommand reports whether part of a command has been received.
func (r *reader) inCommand() bool { return r.start < r.end || r.missing >= 0 }

// reject starts skipping the current command, which must be in array form.
func (r *reader) reject(reason error) {
	r.reserve(-r.reservedCurrent)
	r.rejected, r.spans, r.reservedCurrent = reason, nil, 0
}

// grow enlarges the full buffer and reports whether the memory was available. It doubles the size, unless less is
// enough for a large argument.
func (r *reader) grow() bool {
	more := len(r.buf)
	if r.length > len(r.buf)/2 {
		more = min(more, r.at+r.length+idleBufferBytes-len(r.buf))
	}
	if !r.reserve(more) {
		return false
	}
	grown := make([]byte, len(r.buf)+more)
	copy(grown, r.buf)
	r.buf = grown
	return true
}

// growForPipeline doubles the buffer if several commands have filled it, and reports whether it did.
func (r *reader) growForPipeline() bool {
	more := min(len(r.buf), pipelineBufferBytes-len(r.buf))
	if r.end < len(r.buf) || r.start == 0 || more <= 0 || r.unauthenticated || r.rejected != nil || !r.hasSpare(more) || !r.reserve(more) {
		return false
	}
	grown := make([]byte, len(r.buf)+more)
	r.buf, r.start, r.end = grown, 0, copy(grown, r.buf[r.start:r.end])
	return true
}

// fill reads more input, blocking until some arrives. It invalidates all arguments returned earlier.
func (r *reader) fill() error {
	switch {
	case r.growForPipeline():
	case r.start == r.end && r.at == 0:
		r.start, r.end = 0, 0
		if len(r.buf) > pipelineBufferBytes || len(r.buf) > keptBufferBytes && !r.hasSpare(0) {
			r.reserve(idleBufferBytes - len(r.buf))
			r.buf = make([]byte, idleBufferBytes)
		}
	case r.end == len(r.buf) && r.start > 0:
		r.end = copy(r.buf, r.buf[r.start:r.end])
		r.start = 0
	case r.end == len(r.buf) && !r.grow():
		if r.missing < 0 || r.rejected != nil {
			return errCommandMemory
		}
		r.reject(errCommandMemory)
		// The command is now being skipped, so parsing will free space in the buffer.
		return nil
	}
	n, err := r.src.Read(r.buf[r.end:])
	r.end += n
	if n > 0 {
		return nil
	}
	return err
}

// next parses the next command and appends its arguments to args. It returns false if the command is
// incomplete. An empty line, which clients may send, yields a command without arguments. For a command that was
// skipped it returns true and a limitError, and parsing can continue.
func (r *reader) next(args [][]byte) ([][]byte, bool, error) {
	if r.start == r.end {
		return args, false, nil
	}
	if r.missing < 0 && r.buf[r.start] != '*' {
		return r.inline(args)
	}
	if whole, err := r.array(); !whole || err != nil {
		return args, false, err
	}
	command := r.buf[r.start:r.end]
	for _, s := range r.spans {
		args = append(args, command[s.from:s.to:s.to])
	}
	rejected := r.rejected
	r.consume()
	return args, true, rejected
}

// consume advances past the parsed command and resets the parser's state.
func (r *reader) consume() {
	r.start += r.at
	r.at, r.missing, r.length, r.rejected = 0, -1, -1, nil
	r.reservedParsed, r.reservedCurrent = r.reservedParsed+r.reservedCurrent, 0
	if r.spans = r.spans[:0]; cap(r.spans) > 1024 {
		r.spans = nil
	}
}

// array resumes parsing a command in RESP array form and reports whether it is complete.
func (r *reader) array() (whole bool, err error) {
	if r.missing < 0 {
		n, ok, err := r.number("mbulk count string", "multibulk length")
		if !ok || err != nil {
			return false, err
		}
		if n > maxArguments {
			return false, protocolError("invalid multibulk length")
		}
		if r.unauthenticated && n > maxUnauthArguments {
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

// argument resumes parsing the next bulk string and reports whether it is complete.
func (r *reader) argument() (whole bool, err error) {
	if r.rejected != nil {
		r.start, r.at = r.start+r.at, 0
	}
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
		case n < 0 || n > maxBulkBytes:
			return false, protocolError("invalid bulk length")
		case r.unauthenticated && n > maxUnauthBytes:
			return false, protocolError("unauthenticated bulk length")
		}
		if r.length, r.skip = n, n+2; r.rejected == nil {
			r.checkArgument()
		}
	}
	if r.rejected != nil {
		return r.skipArgument(), nil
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

// checkArgument rejects the command if the argument whose length was just parsed exceeds a limit.
func (r *reader) checkArgument() {
	const reservation = argumentsPerReservation * argumentOverhead
	switch {
	case r.length > maxArgumentBytes:
		r.reject(limitError(fmt.Sprintf("string exceeds maximum allowed size (proto-max-bulk-len): "+
			"an argument has %d bytes, and the limit is %d", r.length, maxArgumentBytes)))
	case r.at+r.length > maxCommandBytes:
		r.reject(limitError(fmt.Sprintf("the command is larger than %d MiB: split it", maxCommandBytes>>20)))
	case len(r.spans) == 0 || len(r.spans)%argumentsPerReservation != 0:
	case r.reserve(reservation):
		r.reservedCurrent += reservation
	default:
		r.reject(errCommandMemory)
	}
}

// skipArgument drops the received part of the current argument and reports whether that was all of it.
func (r *reader) skipArgument() bool {
	n := min(r.skip, r.end-r.start-r.at)
	r.start, r.at, r.skip = r.start+r.at+n, 0, r.skip-n
	if r.skip > 0 {
		return false
	}
	r.length = -1
	r.missing--
	return true
}

func printable(c byte) string {
	if c < ' ' || c > '~' {
		return " "
	}
	return string(c)
}

// number parses a length line such as "*3" or "$5". ok is false if the line is incomplete. The parameters name
// the line in error messages.
func (r *reader) number(line, what string) (n int, ok bool, err error) {
	rest := r.buf[r.start+r.at : r.end]
	for i := 1; i < min(len(rest)-1, 6); i++ { // fast path for up to four digits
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

// inline parses an inline command: a line of space-separated words, as typed in telnet.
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
		return args, false, errHTTPRequest
	}
	r.consume()
	return append(args, words...), true, nil
}

// split splits an inline command into words, which may be quoted. Double quotes support escapes such as \n and
// \x41; single quotes support only \'.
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
			c, n := unescape(line[i+1:])
			word = append(word, c)
			i += n
		default:
			word = append(word, c)
		}
	}
	return word, nil, quote == 0
}

// unescape decodes the escape sequence that follows a backslash, and returns the byte and the length of the
// sequence.
func unescape(s []byte) (c byte, n int) {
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
