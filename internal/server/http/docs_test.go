//go:build ci

package httpfront

import (
	"bufio"
	"bytes"
	"context"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/metadata/catalog"
)

// page returns the text of a file in docs/.
func page(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../../../docs", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// found reports whether a program is installed, and logs a message if it is not.
func found(t *testing.T, program string) bool {
	t.Helper()
	_, err := exec.LookPath(program)
	if err != nil {
		t.Logf("%s is not on this machine, and what needs it is not tried", program)
	}
	return err == nil
}

// commands returns the indented shell commands of a page, and for each the expected output given in its
// trailing comment.
func commands(page string) (lines []string, prints []string) {
	for line := range strings.Lines(page) {
		command, indented := strings.CutPrefix(line, "    ")
		if !indented {
			continue
		}
		command, print, _ := strings.Cut(strings.TrimSpace(command), "   #")
		lines, prints = append(lines, strings.TrimSpace(command)), append(prints, strings.TrimSpace(print))
	}
	return lines, prints
}

// The commands of the pages about HTTP run verbatim in one shell, which exits at the first failed request.
func TestDocumentedCommandsWork(t *testing.T) {
	t.Parallel()
	if !found(t, "curl") {
		return
	}
	s := open(t)
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, ".curlrc"), []byte("fail-with-body\nsilent\nshow-error\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	var text string
	for _, name := range []string{"use/http.md", "use/browsers.md", "use/durable-streams.md", "reference/http-api.md"} {
		text += page(t, name)
	}
	lines, prints := commands(text)
	const end = "\x1e"
	cmd := exec.CommandContext(t.Context(), "sh", "-eu", "-c", strings.Join(lines, "\nprintf '\\036'\n"))
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "CURL_HOME="+dir, "Q="+s.url)
	out, err := cmd.CombinedOutput()
	got := strings.Split(string(out), end)
	if err != nil || len(got) != len(lines) {
		t.Fatalf("%s\nstopped the page's script: %v\n%s", lines[len(got)-1], err, got[len(got)-1])
	}
	for i := range lines {
		if !strings.Contains(got[i], prints[i]) {
			t.Errorf("%s\nprinted %s, but the page shows %s", lines[i], got[i], prints[i])
		}
	}
}

// Each program in docs/use/languages.md writes a record and prints it, and then runs until it is killed.
func TestDocumentedProgramsWork(t *testing.T) {
	programs := map[string]string{}
	text := page(t, "use/languages.md")
	for {
		_, block, more := strings.Cut(text, "\n```")
		if !more {
			break
		}
		language, block, _ := strings.Cut(block, "\n")
		programs[language], text, _ = strings.Cut(block, "\n```")
	}
	if len(programs) != 4 {
		t.Fatalf("the page has programs in %v", slices.Sorted(maps.Keys(programs)))
	}
	for language, program := range programs {
		t.Run(language, func(t *testing.T) {
			interpreter := map[string]string{"python": "python3"}[language]
			if interpreter == "" {
				interpreter = language
			}
			if !found(t, interpreter) || language == "sh" && !(found(t, "curl") && found(t, "jq")) {
				return
			}
			s := open(t)
			s.create("orders", catalog.Log, nil)
			dir := t.TempDir()
			if err := os.WriteFile(filepath.Join(dir, "program"), []byte(program), 0o600); err != nil {
				t.Fatal(err)
			}
			ctx, stop := context.WithTimeout(t.Context(), 30*time.Second)
			cmd := exec.CommandContext(ctx, interpreter, "program")
			cmd.Dir, cmd.Env = dir, append(os.Environ(), "Q="+s.url)
			var trouble bytes.Buffer
			cmd.Stderr = &trouble
			out, err := cmd.StdoutPipe()
			if err == nil {
				err = cmd.Start()
			}
			if err != nil {
				t.Fatal(err)
			}
			line, _ := bufio.NewReader(out).ReadString('\n')
			stop()
			s.server.Drain() // ends the requests of the shell's child processes too
			_ = cmd.Wait()   // the error only reports the kill
			if strings.ReplaceAll(line, ": ", ":") != "ada {\"id\":7}\n" {
				t.Errorf("printed %q %s", line, &trouble)
			}
		})
	}
}
