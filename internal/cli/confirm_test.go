package cli

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/quirelog/quire/status"
)

func TestConfirmationRequiresYes(t *testing.T) {
	for answer, agreed := range map[string]bool{"y\n": true, " YES\r\n": true, "n\n": false, "\n": false, "": false, "yess\n": false} {
		var out strings.Builder
		err := askToContinue(t.Context(), strings.NewReader(answer), &out, "This deletes \x1b[2J.")
		if (err == nil) != agreed {
			t.Errorf("answer %q: got %v", answer, err)
		}
		if want := "This deletes \\x1b[2J.\nContinue? [y/N] "; !strings.HasPrefix(out.String(), want) {
			t.Errorf("answer %q: printed %q, want %q", answer, out.String(), want)
		}
	}
}

func TestConfirmationEndsOnInterrupt(t *testing.T) {
	in, keyboard := io.Pipe()
	defer keyboard.Close()
	ctx, interrupt := context.WithCancel(t.Context())
	interrupt()
	if err := askToContinue(ctx, in, io.Discard, "This deletes a topic."); status.CodeOf(err) != status.Canceled {
		t.Errorf("got %v, want %s", err, status.Canceled)
	}
}

func TestScriptIsNotAskedForConfirmation(t *testing.T) {
	var stderr strings.Builder
	a := &app{stdin: strings.NewReader("n\n"), stderr: &stderr}
	if err := a.confirm(t.Context(), false, "This deletes %s.", "orders"); err != nil || stderr.Len() > 0 {
		t.Errorf("got %v and printed %q", err, stderr.String())
	}
}
