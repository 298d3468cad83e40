package console

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// readFiles returns the content of each embedded file by name.
func readFiles(t *testing.T) map[string]string {
	t.Helper()
	files := map[string]string{}
	err := fs.WalkDir(Files, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := fs.ReadFile(Files, name)
		files[name] = string(content)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func TestGzippedSizeIsWithinBudget(t *testing.T) {
	const budget = 150_000
	var compressed bytes.Buffer
	for _, content := range readFiles(t) { // each file is a response of its own
		w := gzip.NewWriter(&compressed)
		if _, err := w.Write([]byte(content)); err != nil {
			t.Fatal(err)
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
	}
	t.Logf("%d bytes gzipped", compressed.Len())
	if compressed.Len() >= budget {
		t.Errorf("the console has %d bytes gzipped, want less than %d", compressed.Len(), budget)
	}
}

func TestVendoredFilesMatchChecksumsInNotice(t *testing.T) {
	notice, err := os.ReadFile("../../../NOTICE")
	if err != nil {
		t.Fatal(err)
	}
	checked := 0
	for name, content := range readFiles(t) {
		if file, ok := strings.CutPrefix(name, "vendor/"); ok {
			checked++
			if line := fmt.Sprintf("%x  %s", sha256.Sum256([]byte(content)), file); !bytes.Contains(notice, []byte(line)) {
				t.Errorf("NOTICE lacks the line %q; see clients/console/vendor.js", line)
			}
		}
	}
	if checked == 0 {
		t.Error("no vendored file is embedded")
	}
}

// Every reference must name an embedded file, so none names another host, and every file must be in use.
func TestReferencesMatchEmbeddedFiles(t *testing.T) {
	references := map[string]*regexp.Regexp{
		".html": regexp.MustCompile(`(?:href|src)="([^"]+)"`),
		".js":   regexp.MustCompile(`(?m)(?:^import[^;]*?from ?|await import\()['"]([^'"]+)['"]`),
		".css":  regexp.MustCompile(`(?:url\(|@import )['"]?([^'")]+)`),
	}
	files := readFiles(t)
	used := map[string]bool{"index.html": true, "lib/types.js": true} // the latter has only comments
	for name, content := range files {
		if pattern := references[path.Ext(name)]; pattern != nil {
			for _, match := range pattern.FindAllStringSubmatch(content, -1) {
				target := path.Join(path.Dir(name), match[1])
				if _, ok := files[target]; !ok || path.IsAbs(match[1]) {
					t.Errorf("%s refers to %s, which is not the relative path of an embedded file", name, match[1])
				}
				used[target] = true
			}
		}
	}
	for name := range files {
		if !used[name] {
			t.Errorf("%s is embedded, but no file refers to it", name)
		}
	}
}

func TestIndexPreloadsExactlyTheStaticImports(t *testing.T) {
	files := readFiles(t)
	staticImport := regexp.MustCompile(`(?m)^import [^;@]*?from ['"](\.[^'"]+)`)
	imported := []string{"main.js"}
	for i := 0; i < len(imported); i++ {
		for _, m := range staticImport.FindAllStringSubmatch(files[imported[i]], -1) {
			if name := path.Join(path.Dir(imported[i]), m[1]); !slices.Contains(imported, name) {
				imported = append(imported, name)
			}
		}
	}
	var preloaded []string
	for _, m := range regexp.MustCompile(`rel="modulepreload" href="([^"]+)"`).FindAllStringSubmatch(files["index.html"], -1) {
		preloaded = append(preloaded, m[1])
	}
	if want := slices.Sorted(slices.Values(imported[1:])); !slices.Equal(preloaded, want) {
		t.Errorf("index.html preloads %q, want %q", preloaded, want)
	}
}
