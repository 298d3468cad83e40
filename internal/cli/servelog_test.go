package cli

import (
	"bytes"
	"encoding/json"
	"net"
	"testing"
)

func TestReadyLineMatchesInTextAndJSON(t *testing.T) {
	native, http := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 4600}, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 4680}
	const want = "quire ready listen=127.0.0.1:4600 http=127.0.0.1:4680"
	const console = "http://127.0.0.1:4680/console/"
	var text, object bytes.Buffer
	newServeLog(&text, &serveConfig{}).ready(native, http, nil)
	newServeLog(&object, &serveConfig{logJSON: true}).ready(native, http, nil)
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
