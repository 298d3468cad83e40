package repolint

import (
	"fmt"
	"go/ast"
	"regexp"
	"strings"
	"testing"
)

// maxLines is the maximum length of a handwritten source file.
const maxLines = 700

func TestPackagesHaveComments(t *testing.T) {
	report(t, packageCommentProblems(repository(t)))
}

func TestNoInitFunctions(t *testing.T) {
	report(t, initProblems(repository(t)))
}

func TestFilesAreShortAndFinished(t *testing.T) {
	report(t, textProblems(repository(t)))
}

// packageCommentProblems requires each handwritten package to have a comment that starts with "Package x", or
// "Command x" for a program.
func packageCommentProblems(t *tree) (problems []string) {
	for dir, sources := range t.packages() {
		var found, code bool
		for _, s := range sources {
			if s.test || s.generated {
				continue
			}
			code = true
			name := s.file.Name.Name
			want := "Package " + name + " "
			if name == "main" {
				want = "Command " + dir[strings.LastIndexByte(dir, '/')+1:] + " "
			}
			if s.file.Doc == nil {
				continue
			}
			if found = true; !strings.HasPrefix(strings.ReplaceAll(s.file.Doc.Text(), "\n", " "), want) {
				problems = append(problems, fmt.Sprintf("%s: the package comment must begin with %q", s.path, want))
			}
		}
		if code && !found {
			problems = append(problems, dir+": the package has no comment")
		}
	}
	return problems
}

// initProblems finds init functions. All initialization must be reachable from main.
func initProblems(t *tree) (problems []string) {
	for _, s := range t.ofModule() {
		for _, d := range s.file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && f.Recv == nil && f.Name.Name == "init" && !s.generated {
				problems = append(problems, t.at(f.Pos())+": init functions are not allowed; initialize from main or a constructor")
			}
		}
	}
	return problems
}

// unfinished matches the usual markers for unfinished work. The words are split so that this file does not
// match.
var unfinished = regexp.MustCompile(`\b(TO` + `DO|FIX` + `ME|XX` + `X|HA` + `CK)\b`)

// machinePath matches absolute paths that are specific to one machine.
var machinePath = regexp.MustCompile(`(?:^|[^A-Za-z0-9_.])(/(?:wo` + `rk|ro` + `ot|ho` + `me)/)`)

// textProblems finds overlong files, markers for unfinished work and machine-specific paths.
func textProblems(t *tree) (problems []string) {
	for _, s := range t.ofModule() {
		if n := strings.Count(string(s.text), "\n"); n > maxLines && !s.generated {
			problems = append(problems, fmt.Sprintf("%s: %d lines, the limit is %d; split the file", s.path, n, maxLines))
		}
	}
	for p, content := range t.files {
		if !isText(content) {
			continue
		}
		for i, line := range strings.Split(string(content), "\n") {
			if m := unfinished.FindString(line); m != "" {
				problems = append(problems, fmt.Sprintf("%s:%d: %s marks unfinished work", p, i+1, m))
			}
			if m := machinePath.FindStringSubmatch(line); m != nil {
				problems = append(problems, fmt.Sprintf("%s:%d: machine-specific path: %s", p, i+1, m[1]))
			}
		}
	}
	return problems
}
