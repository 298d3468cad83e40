package repolint

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

// A patch is a unified diff that modifies existing files. It cannot create or delete any.
type patch []filePatch

// filePatch holds the changes to one file.
type filePatch struct {
	path  string
	hunks []hunk
}

// hunk replaces a block of consecutive lines. It is located by content instead of line numbers, so that a patch
// survives edits elsewhere in the file.
type hunk struct{ before, after string }

// parsePatch parses a unified diff. Text before the first file header is ignored.
func parsePatch(text string) (patch, error) {
	var p patch
	var inHunk bool
	for i, line := range strings.SplitAfter(text, "\n") {
		bare := strings.TrimSuffix(line, "\n")
		switch {
		case strings.HasPrefix(bare, "--- "):
			inHunk = false
		case strings.HasPrefix(bare, "+++ "):
			name, _, _ := strings.Cut(strings.TrimPrefix(bare, "+++ "), "\t")
			p = append(p, filePatch{path: strings.TrimPrefix(name, "b/")})
			inHunk = false
		case strings.HasPrefix(bare, "@@"):
			if len(p) == 0 {
				return nil, fmt.Errorf("line %d: the hunk has no file header", i+1)
			}
			f := &p[len(p)-1]
			f.hunks = append(f.hunks, hunk{})
			inHunk = true
		case inHunk && line != "":
			f := &p[len(p)-1]
			h := &f.hunks[len(f.hunks)-1]
			switch line[0] {
			case '-':
				h.before += line[1:]
			case '+':
				h.after += line[1:]
			case ' ':
				h.before += line[1:]
				h.after += line[1:]
			case '\n':
				h.before += line
				h.after += line
			default:
				return nil, fmt.Errorf("line %d: %q is not a valid hunk line", i+1, bare)
			}
		}
	}
	if len(p) == 0 {
		return nil, errors.New("no file in the patch")
	}
	return p, nil
}

// apply returns the new contents of the files that p changes. It does not modify files.
func (p patch) apply(files map[string][]byte) (map[string][]byte, error) {
	changed := map[string][]byte{}
	for _, f := range p {
		content, ok := files[f.path]
		if !ok {
			return nil, fmt.Errorf("%s: no such file", f.path)
		}
		text := string(content)
		if len(f.hunks) == 0 {
			return nil, fmt.Errorf("%s: nothing to change", f.path)
		}
		for i, h := range f.hunks {
			switch n := strings.Count(text, h.before); {
			case h.before == "" || n == 0:
				return nil, fmt.Errorf("%s: hunk %d does not match the file", f.path, i+1)
			case n > 1:
				return nil, fmt.Errorf("%s: hunk %d matches %d times; add context lines", f.path, i+1, n)
			case h.before == h.after:
				return nil, fmt.Errorf("%s: hunk %d changes nothing", f.path, i+1)
			}
			text = strings.Replace(text, h.before, h.after, 1)
		}
		changed[f.path] = []byte(text)
	}
	return changed, nil
}

func TestPatchesApplyByContent(t *testing.T) {
	const text = `What it breaks.
--- a/x/f.go
+++ b/x/f.go
@@ -100,3 +100,3 @@ func f
 two
-three
+THREE

`
	files := map[string][]byte{"x/f.go": []byte("one\ntwo\nthree\n\nfour\n")}
	p, err := parsePatch(text)
	if err != nil {
		t.Fatal(err)
	}
	got, err := p.apply(files)
	if err != nil {
		t.Fatal(err)
	}
	if want := "one\ntwo\nTHREE\n\nfour\n"; string(got["x/f.go"]) != want {
		t.Errorf("got %q, want %q", got["x/f.go"], want)
	}
	if string(files["x/f.go"]) != "one\ntwo\nthree\n\nfour\n" {
		t.Error("the patch changed its input")
	}
}

func TestInvalidPatchesAreRejected(t *testing.T) {
	for name, tc := range map[string]struct{ text, file, want string }{
		"gone":      {"+++ b/f\n@@\n-two\n+TWO\n", "one\n", "does not match"},
		"ambiguous": {"+++ b/f\n@@\n-two\n+TWO\n", "two\ntwo\n", "2 times"},
		"idle":      {"+++ b/f\n@@\n two\n", "two\n", "changes nothing"},
		"no file":   {"+++ b/g\n@@\n-two\n+TWO\n", "two\n", "no such file"},
		"no hunk":   {"+++ b/f\n", "two\n", "nothing to change"},
		"no patch":  {"only a remark\n", "two\n", "no file in the patch"},
		"garbage":   {"+++ b/f\n@@\n?two\n", "two\n", "not a valid hunk line"},
	} {
		t.Run(name, func(t *testing.T) {
			p, err := parsePatch(tc.text)
			if err == nil {
				_, err = p.apply(map[string][]byte{"f": []byte(tc.file)})
			}
			if err == nil || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("got error %v, want one with %q", err, tc.want)
			}
		})
	}
}
