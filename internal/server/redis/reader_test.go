package redis

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/iotest"
)

// commandsOf parses all commands in src and returns each as its arguments joined by "|".
func commandsOf(src io.Reader) (commands []string, err error) {
	r := newReader(src)
	for {
		args, whole, err := r.next(nil)
		if err != nil {
			return commands, err
		}
		if whole {
			commands = append(commands, string(bytes.Join(args, []byte("|"))))
			continue
		}
		if err := r.fill(); err != nil {
			return commands, err
		}
	}
}

func TestReaderHandlesFragmentedInput(t *testing.T) {
	big := strings.Repeat("x", 3*idleBufferBytes)
	input := "*1\r\n$4\r\nPING\r\n" +
		"*2\r\n$3\r\nGET\r\n$5\r\na\r\nb\x00\r\n" +
		"set \"a \\x41\\n\" 'it\\'s'\r\n" +
		"\r\n*0\r\n*-1\r\n" +
		"*2\r\n$0\r\n\r\n$" + strconv.Itoa(len(big)) + "\r\n" + big + "\r\n" +
		"ping\n"
	want := []string{"PING", "GET|a\r\nb\x00", "set|a A\n|it's", "", "", "", "|" + big, "ping"}
	for name, src := range map[string]io.Reader{
		"whole": strings.NewReader(input), "by bytes": iotest.OneByteReader(strings.NewReader(input)), "halves": iotest.HalfReader(strings.NewReader(input)),
	} {
		got, err := commandsOf(src)
		if !errors.Is(err, io.EOF) || !slices.Equal(got, want) {
			t.Errorf("%s: %.200q, %v", name, got, err)
		}
	}
}

func TestMalformedInputIsRejectedBeforeAllocation(t *testing.T) {
	for input, want := range map[string]string{
		"*2000000\r\n":                    "invalid multibulk length",
		"*x\r\n":                          "invalid multibulk length",
		"*1\r\n$-1\r\n":                   "invalid bulk length",
		"*1\r\n$99999999999999999999\r\n": "invalid bulk length",
		"*1\r\n$9999999999\r\n":           "invalid bulk length",
		"*1\r\nPING\r\n":                  "expected '$', got 'P'",
		"set a \"b\r\n":                   "unbalanced quotes in request",
		strings.Repeat("x", maxInline+2*idleBufferBytes): "too big inline request",
		"*" + strings.Repeat("1", 2*maxInline):           "too big mbulk count string",
	} {
		r := newReader(strings.NewReader(input))
		var err error
		for err == nil {
			if _, _, err = r.next(nil); err == nil {
				err = r.fill()
			}
		}
		if err.Error() != "Protocol error: "+want {
			t.Errorf("%.20q: %v, want %s", input, err, want)
		}
		if len(r.buf) > 16*idleBufferBytes {
			t.Errorf("%.20q: took %d bytes", input, len(r.buf))
		}
	}
}

// roundsFor returns the number of reads that deliver a pipeline of 16 commands of 4 KiB.
func roundsFor(t *testing.T, r *reader) (rounds int) {
	t.Helper()
	const commands = 16
	value := strings.Repeat("x", 4096)
	r.src = strings.NewReader(strings.Repeat("*1\r\n$4096\r\n"+value+"\r\n", commands))
	for parsed := 0; parsed < commands; rounds++ {
		if err := r.fill(); err != nil {
			t.Fatal(err)
		}
		for args, whole, err := r.next(nil); whole || err != nil; args, whole, err = r.next(nil) {
			if parsed++; err != nil || string(args[0]) != value {
				t.Fatalf("command %d is wrong: %v", parsed, err)
			}
		}
	}
	return rounds
}

func TestBufferGrowsForPipelinesWhileMemoryIsSpare(t *testing.T) {
	r, reserved, spare := newReader(nil), 0, false
	r.reserve = func(n int) bool { reserved += n; return true }
	r.hasSpare = func(int) bool { return spare }
	if rounds := roundsFor(t, r); rounds < 5 || reserved != 0 {
		t.Errorf("without spare memory: %d rounds, %d bytes reserved", rounds, reserved)
	}
	spare, r.unauthenticated = true, true
	if roundsFor(t, r); reserved != 0 {
		t.Errorf("%d bytes are reserved before the login", reserved)
	}
	r.unauthenticated = false
	roundsFor(t, r)
	roundsFor(t, r)
	if rounds := roundsFor(t, r); rounds != 1 || reserved != pipelineBufferBytes-idleBufferBytes {
		t.Errorf("with spare memory: %d rounds, %d bytes reserved", rounds, reserved)
	}
	spare = false
	if roundsFor(t, r); reserved != 0 {
		t.Errorf("%d bytes stay reserved although memory is short", reserved)
	}
}

func TestLargeCommandsReleaseMemory(t *testing.T) {
	large := strings.Repeat("x", 10*idleBufferBytes)
	input := strings.Repeat("*1\r\n$"+strconv.Itoa(len(large))+"\r\n"+large+"\r\n", 5)
	r, borrowed, most := newReader(strings.NewReader(input)), 0, 0
	r.reserve = func(n int) bool {
		borrowed += n
		most = max(most, borrowed)
		return borrowed < 40*idleBufferBytes
	}
	for err := error(nil); !errors.Is(err, io.EOF); err = r.fill() {
		if err != nil {
			t.Fatal(err)
		}
		for whole := true; whole; {
			if _, whole, err = r.next(nil); err != nil {
				t.Fatal(err)
			}
		}
	}
	if r.release(); borrowed != 0 || most < 10*idleBufferBytes {
		t.Errorf("%d bytes are not given back of %d", borrowed, most)
	}
	r = newReader(strings.NewReader(input))
	r.reserve = func(int) bool { return false }
	err := error(nil)
	for err == nil {
		if _, _, err = r.next(nil); err == nil {
			err = r.fill()
		}
	}
	if !strings.Contains(err.Error(), "command memory limit reached") {
		t.Errorf("without memory: %v", err)
	}
}

func TestUnauthenticatedCommandSizeIsLimited(t *testing.T) {
	for _, input := range []string{"*11\r\n", "*1\r\n$16385\r\n"} {
		r := newReader(strings.NewReader(input))
		r.unauthenticated = true
		if err := r.fill(); err != nil {
			t.Fatal(err)
		}
		if _, _, err := r.next(nil); err == nil || !strings.Contains(err.Error(), "unauthenticated") {
			t.Errorf("%q: %v", input, err)
		}
	}
}

// The result of parsing must not depend on how the input is split into reads.
func FuzzReader(f *testing.F) {
	f.Add([]byte("*2\r\n$3\r\nGET\r\n$1\r\na\r\nping \"x\\x41\"\r\n"), 3)
	f.Add([]byte("*1\r\n$-1\r\n"), 1)
	f.Add([]byte("*3\r\n$3\r\nSET\r\n$1\r\n"), 2)
	f.Fuzz(func(t *testing.T, input []byte, cut int) {
		cut = min(max(cut, 0), len(input))
		whole, err := commandsOf(bytes.NewReader(input))
		parts, errOfParts := commandsOf(io.MultiReader(bytes.NewReader(input[:cut]), iotest.OneByteReader(bytes.NewReader(input[cut:]))))
		if !slices.Equal(whole, parts) || err.Error() != errOfParts.Error() {
			t.Errorf("whole: %q, %v\ncut: %q, %v", whole, err, parts, errOfParts)
		}
	})
}
