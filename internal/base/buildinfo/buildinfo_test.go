package buildinfo

import (
	"regexp"
	"runtime/debug"
	"strings"
	"testing"
)

func TestVersionFileHasSemanticVersion(t *testing.T) {
	if !regexp.MustCompile(`^\d+\.\d+\.\d+(-(alpha|beta|rc)\.\d+)?\r?\n$`).MatchString(versionFile) {
		t.Errorf("VERSION has %q, want one line such as 1.2.3 or 1.2.3-rc.1", versionFile)
	}
}

func TestVersionPrecedence(t *testing.T) {
	file := strings.TrimSpace(versionFile)
	quire := func(version string) debug.Module { return debug.Module{Path: modulePath, Version: version} }
	vcs := []debug.BuildSetting{{Key: "vcs.revision", Value: "abc"}, {Key: "vcs.modified", Value: "true"}}
	importer := func(dep debug.Module) debug.BuildInfo {
		main := debug.Module{Path: "example.com/app", Version: "v9.0.0"}
		return debug.BuildInfo{Main: main, Deps: []*debug.Module{&dep}, Settings: vcs}
	}
	replaced := quire("v1.2.3")
	replaced.Replace = &debug.Module{Path: "../quire", Version: "(devel)"}

	for _, c := range []struct {
		name            string
		info            debug.BuildInfo
		version, commit string
		want            build
	}{
		{name: "no build information", want: build{file, "unknown", false}},
		{name: "no version control", info: debug.BuildInfo{Main: quire("(devel)")}, want: build{file, "unknown", false}},
		{name: "go install of a tag", info: debug.BuildInfo{Main: quire("v1.2.3")}, want: build{"1.2.3", "unknown", false}},
		{
			name: "go install of a commit", info: debug.BuildInfo{Main: quire("v1.2.4-0.20260102030405-0123456789ab")},
			want: build{file, "0123456789ab", false},
		},
		{
			name: "modified checkout of a tag", info: debug.BuildInfo{Main: quire("v1.2.3-rc.1+dirty"), Settings: vcs},
			want: build{"1.2.3-rc.1", "abc", true},
		},
		{
			name: "release", info: debug.BuildInfo{Main: quire("v1.2.3")}, version: "2.0.0", commit: "def",
			want: build{"2.0.0", "def", false},
		},
		{name: "dependency", info: importer(quire("v1.2.3")), want: build{"1.2.3", "unknown", false}},
		{name: "replaced dependency", info: importer(replaced), want: build{file, "unknown", false}},
	} {
		if got := resolve(&c.info, c.version, c.commit); got != c.want {
			t.Errorf("%s: got %+v, want %+v", c.name, got, c.want)
		}
	}
}
