// Package console holds the files of the web console: a static page that uses only the public HTTP API. The
// committed files are the served files, so building Quire needs no JavaScript tools. The type check, the linter
// and the browser tests are in clients/console.
package console

import (
	"embed"
	"io/fs"
)

//go:embed static
var embedded embed.FS

// Files holds the console, with index.html at its root.
var Files fs.FS = subdirectory(embedded, "static")

func subdirectory(files fs.FS, name string) fs.FS {
	sub, err := fs.Sub(files, name)
	if err != nil {
		panic(err) // fs.Sub fails only for a name that is not a valid path.
	}
	return sub
}
