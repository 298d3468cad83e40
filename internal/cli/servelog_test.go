package cli

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/server/daemon"
)

func TestReadyLineMatchesInTextAndJSON(t *testing.T) {
	native, http := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 4600}, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 4680}
	const want = "quire ready listen=127.0.0.1:4600 http=127.0.0.1:4680"
	const console = "http://127.0.0.1:4680/console/"
	var text, object bytes.Buffer
	synctest.Test(t, func(*testing.T) {
		newServeLog(&text, &serveConfig{}).ready(daemon.Addresses{Native: native, HTTP: http})
		newServeLog(&object, &serveConfig{logJSON: true}).ready(daemon.Addresses{Native: native, HTTP: http})
		synctest.Wait()
	})
	if text.String() != "web console: "+console+"\n"+want+"\n" {
		t.Errorf("as text: %q", &text)
	}
	var line struct{ Msg, Listen, HTTP, Console string }
	if err := json.Unmarshal(object.Bytes(), &line); err != nil {
		t.Fatal(err)
	}
	if line.Msg != want || line.Listen != native.String() || line.HTTP != http.String() || line.Console != console {
		t.Errorf("in JSON: %s", &object)
	}
}

func TestUnreadOutputBlocksNeitherLoggingNorExit(t *testing.T) {
	for _, asJSON := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			reader, stderr := io.Pipe()
			l := newServeLog(stderr, &serveConfig{logJSON: asJSON})
			for l.queue.Dropped() < 3 {
				l.log.Info(strings.Repeat("x", 10_000))
				synctest.Wait()
			}
			l.ready(daemon.Addresses{Native: &net.TCPAddr{Port: 4600}})
			if exit := (&app{stderr: stderr}).printError(l.failed(errors.New("disk failed"))); exit == 0 || l.queue.Flush() {
				t.Errorf("exit status is %d; want a failure and a flush that times out", exit)
			}
			go func() {
				l.queue.Flush()
				_ = stderr.Close()
			}()
			output, _ := io.ReadAll(reader)
			for _, want := range []string{"quire ready", "disk failed", "dropped log lines"} {
				if !bytes.Contains(output, []byte(want)) {
					t.Errorf("the resumed output lacks %q", want)
				}
			}
			for line := range bytes.Lines(output) {
				if json.Valid(line) != asJSON {
					t.Errorf("line %.80q has the wrong format", line)
				}
			}
		})
	}
}
