// Package buildinfo reports the version of Quire that is linked into the running program, and its commit.
//
// The version is the first of: the value that packaging/release.sh sets at link time, the module's tag as the go
// command recorded it, and the file VERSION in this directory. So every build has a version, even one without
// version control data. In a program that imports Quire, both values describe Quire and not that program.
package buildinfo

import (
	_ "embed"
	"regexp"
	"runtime/debug"
	"strings"
)

const modulePath = "github.com/quirelog/quire"

//go:embed VERSION
var versionFile string

// The release build sets these with -ldflags=-X.
var linkedVersion, linkedCommit string

// Version returns a semantic version without a leading "v", such as "0.1.0".
func Version() string { return current().version }

// Commit returns the hash of the commit, which may be abbreviated, or "unknown" if the build did not record it.
func Commit() string { return current().commit }

// Modified reports whether the program was built from a checkout with uncommitted changes.
func Modified() bool { return current().modified }

type build struct {
	version, commit string
	modified        bool
}

func current() build {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		info = &debug.BuildInfo{}
	}
	return resolve(info, linkedVersion, linkedCommit)
}

// pseudoVersion matches the end of the version that the go command gives to an untagged commit.
var pseudoVersion = regexp.MustCompile(`[-.]\d{14}-([0-9a-f]{12})$`)

// resolve picks the version and commit of the build. The arguments, which are set at link time, take precedence
// over the data that the go command recorded, and that data over the VERSION file.
func resolve(info *debug.BuildInfo, version, commit string) build {
	b := build{version: strings.TrimSpace(versionFile), commit: "unknown"}
	recorded, _, _ := strings.Cut(moduleVersion(info), "+") // remove a "+dirty" suffix
	if match := pseudoVersion.FindStringSubmatch(recorded); match != nil {
		b.commit = match[1]
	} else if tag, ok := strings.CutPrefix(recorded, "v"); ok {
		b.version = tag
	}
	if info.Main.Path == modulePath {
		for _, s := range info.Settings {
			switch s.Key {
			case "vcs.revision":
				b.commit = s.Value
			case "vcs.modified":
				b.modified = s.Value == "true"
			}
		}
	}
	if version != "" {
		b.version = version
	}
	if commit != "" {
		b.commit = commit
	}
	return b
}

// moduleVersion returns the version that the go command recorded for Quire's module, or "" if there is none.
func moduleVersion(info *debug.BuildInfo) string {
	if info.Main.Path == modulePath {
		return info.Main.Version
	}
	for _, dep := range info.Deps {
		if dep.Path != modulePath {
			continue
		}
		if dep.Replace != nil {
			return dep.Replace.Version
		}
		return dep.Version
	}
	return ""
}
