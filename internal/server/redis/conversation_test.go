package redis_test

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

var against = flag.String("against", "", "address of a Redis that answers the conversations; the files get its answers")

// The transcripts in testdata were recorded from a real Redis. A line that starts with a space is the reply to
// the previous line. To record them again, run this against an empty Redis:
//
//	go test ./internal/server/redis -run Conversations -against 127.0.0.1:6379
func TestConversationsMatchRedis(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}
	addr := *against
	if addr == "" {
		addr = start(t)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) { converse(t, addr, file) })
	}
}

func converse(t *testing.T, addr, file string) {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var heard strings.Builder
	c := dial(t, addr)
	lines := strings.Split(strings.TrimSuffix(string(text), "\n"), "\n")
	for i, line := range lines {
		if strings.HasPrefix(line, " ") {
			continue
		}
		heard.WriteString(line + "\n")
		if line == "" || line[0] == '#' {
			continue
		}
		c.send(line + "\r\n") // as an inline command
		got := c.readReply()
		heard.WriteString("  " + got + "\n")
		if *against != "" {
			continue
		}
		want := ""
		if i+1 < len(lines) {
			want = strings.TrimPrefix(lines[i+1], "  ")
		}
		if got != want {
			t.Errorf("%s:%d: %s\n got %s\nwant %s", file, i+1, line, got, want)
		}
	}
	if *against != "" {
		if err := os.WriteFile(file, []byte(heard.String()), 0o666); err != nil {
			t.Fatal(err)
		}
	}
}
