package cli

import (
	"bufio"
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

const (
	hostile        = "é\x1b[2J\a\r\n\t\x7f\u009b\x9b\u202e\u2028"
	hostileEscaped = `é\x1b[2J\x07\r\n\t\u007f\u009b\x9b\u202e\u2028`
)

func TestPrintableEscapesOnlyControls(t *testing.T) {
	const plain = `C:\dir "日本語" שלום 👩‍💻 �`
	for text, want := range map[string]string{hostile: hostileEscaped, hostileEscaped: hostileEscaped, plain: plain} {
		if got := printable(text); got != want {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}

func TestTablesAndErrorsAreAlwaysEscaped(t *testing.T) {
	var out bytes.Buffer
	a := &app{stdout: &out, stderr: &out}
	if err := a.table("NAME", [][]string{{hostile}}); err != nil || out.String() != "NAME\n"+hostileEscaped+"\n" {
		t.Errorf("table: %q, %v", out.String(), err)
	}
	out.Reset()
	a.printError(withHint(status.New(status.InvalidArgument, "%s", hostile), "%s", hostile))
	if strings.Count(out.String(), "\n") != 2 || strings.ContainsAny(out.String(), "\x1b\r\u009b\u202e") {
		t.Errorf("error: %q", out.String())
	}
}

func TestDataIsEscapedOnlyOnTerminal(t *testing.T) {
	data := []byte(hostile)
	item := client.Item{Key: data, Value: data}
	for terminal, want := range map[bool]string{false: hostile, true: hostileEscaped} {
		var stdout bytes.Buffer
		a := &app{stdout: &stdout, terminal: terminal}
		check := func(command, want string, err error) {
			t.Helper()
			if err != nil || stdout.String() != want+"\n" {
				t.Errorf("%s, terminal=%t: got %q, %v", command, terminal, stdout.String(), err)
			}
			stdout.Reset()
		}
		p := a.newPrinter(consumeFlags{format: "kv"}, func() {})
		check("consume", want+"\t"+want, p.records([]record.Record{{Key: data, Value: data}}))
		out := bufio.NewWriter(&stdout)
		_ = a.printItem(out, &item, true) // Flush returns the error
		check("cache scan", want+"\t"+want, out.Flush())
		check("cache watch", want+"\t"+want, a.printChange(&client.Change{Kind: client.ValuePut, Item: item}))
		check("cache watch of a deletion", want, a.printChange(&client.Change{Kind: client.ValueDeleted, Item: item}))
		check("counter scan", want+"\t7", a.printSum(&client.Sum{Key: data, Sum: 7}))
		check("counter watch of a deletion", want, a.printSum(&client.Sum{Key: data, Deleted: true}))
	}
}

func TestTerminalWriterKeepsJSONValid(t *testing.T) {
	value := strings.ToValidUTF8(hostile, "") + "😀"
	line := append(recordJSON(nil, record.Record{Value: []byte(value)}, ""), '\n')
	var screen bytes.Buffer
	w := &terminalWriter{out: &screen}
	for i := range line { // every character is split between writes
		if _, err := w.Write(line[i : i+1]); err != nil {
			t.Fatal(err)
		}
	}
	var got struct{ Value string }
	if err := json.Unmarshal(screen.Bytes(), &got); err != nil || got.Value != value {
		t.Errorf("%s decodes as %q, %v", screen.Bytes(), got.Value, err)
	}
	if strings.ContainsAny(screen.String(), "\x1b\x7f\u009b\u202e") || !strings.HasSuffix(screen.String(), "}\n") {
		t.Errorf("the terminal got %q", screen.String())
	}
}
