package httpfront

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"net/http"
	"path"
	"strconv"
	"strings"
	"sync"
	"time"
)

const consolePath = "/console/"

// consolePolicy lets the console load its own files and call the API, and nothing else.
const consolePolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

// consoleTypes maps file extensions to content types. Package mime would consult the host's configuration, and a
// browser refuses a script with the wrong type.
var consoleTypes = map[string]string{
	".html": "text/html; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".css":  "text/css; charset=utf-8",
	".json": "application/json",
	".svg":  "image/svg+xml",
	".png":  "image/png",
}

// consoleFile is a static file with its encodings.
type consoleFile struct {
	contentType, hash string
	plain, gzipped    []byte
}

// consoleFiles maps the name of each file to a function that loads and compresses it on first use.
type consoleFiles map[string]func() (*consoleFile, error)

// newConsoleFiles indexes files, which may be nil.
func newConsoleFiles(files fs.FS) (consoleFiles, error) {
	if files == nil {
		return nil, nil
	}
	all := consoleFiles{}
	return all, fs.WalkDir(files, ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			all[name] = sync.OnceValues(func() (*consoleFile, error) { return loadConsoleFile(files, name) })
		}
		return err
	})
}

func loadConsoleFile(files fs.FS, name string) (*consoleFile, error) {
	content, err := fs.ReadFile(files, name)
	if err != nil {
		return nil, err
	}
	var gzipped bytes.Buffer
	z, _ := gzip.NewWriterLevel(&gzipped, gzip.BestCompression) // the level is valid
	_, _ = z.Write(content)                                     // a buffer cannot fail
	_ = z.Close()
	hash := sha256.Sum256(content)
	return &consoleFile{
		contentType: cmp.Or(consoleTypes[path.Ext(name)], "text/plain; charset=utf-8"),
		hash:        fmt.Sprintf("%x", hash[:12]), plain: content, gzipped: gzipped.Bytes(),
	}, nil
}

// isConsoleRequest reports whether r is for the console's files, or comes from a browser that has opened the root.
func isConsoleRequest(r *http.Request) bool {
	return strings.HasPrefix(r.URL.Path, consolePath) || r.URL.Path == "/console" ||
		r.URL.Path == "/" && strings.Contains(r.Header.Get("Accept"), "text/html")
}

// serveConsole serves the console's files. They hold no data, so they need no login.
func (s *Server) serveConsole(w http.ResponseWriter, r *http.Request) error {
	name, inside := strings.CutPrefix(r.URL.Path, consolePath)
	load := s.console[cmp.Or(name, "index.html")]
	switch {
	case s.tls != nil && r.TLS == nil:
		return errPlain
	case !isRead(r):
		return &httpError{status: http.StatusMethodNotAllowed, err: invalid("method %s is not allowed for the console", r.Method), allow: "GET, HEAD"}
	case !inside:
		w.Header().Set("Location", "console/") // relative, which keeps the prefix of a proxy
		w.WriteHeader(http.StatusFound)
		return nil
	case load == nil:
		return &httpError{status: http.StatusNotFound, err: invalid("the console has no file %q", name), hint: "open " + consolePath}
	}
	file, err := load()
	if err != nil {
		return err
	}
	h := w.Header()
	h.Set("Content-Type", file.contentType)
	h.Set("Content-Security-Policy", consolePolicy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Cache-Control", "no-cache") // file names do not change with their content, so a browser must revalidate
	h.Set("Vary", "Accept-Encoding")
	// Browsers log an error for this header unless the origin uses HTTPS or is loopback.
	if r.TLS != nil || isLoopback(r.Host) {
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
	}
	body, tag := file.plain, file.hash
	if acceptsGzip(r.Header) && len(file.gzipped) < len(body) {
		body, tag = file.gzipped, tag+"-gzip"
		h.Set("Content-Encoding", "gzip")
	}
	h.Set("ETag", `"`+tag+`"`)
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(body))
	return nil
}

// acceptsGzip reports whether Accept-Encoding names gzip with a weight above zero.
func acceptsGzip(h http.Header) bool {
	for item := range strings.SplitSeq(strings.ToLower(h.Get("Accept-Encoding")), ",") {
		if coding, parameter, _ := strings.Cut(item, ";"); strings.TrimSpace(coding) == "gzip" {
			weight, err := strconv.ParseFloat(strings.TrimPrefix(strings.TrimSpace(parameter), "q="), 64)
			return err != nil || weight > 0
		}
	}
	return false
}
