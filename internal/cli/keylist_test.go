package cli

import (
	"bytes"
	"strings"
	"testing"
)

func TestKeyFileIsReadAsEditorsSaveIt(t *testing.T) {
	for _, c := range []struct{ file, encoding, want string }{
		{"\ufeffa\r\n\r\në\r\n", "", "a|ë"},
		{"\xff\xfea\x00\r\x00\n\x00\xeb\x00", "", "a|ë"},
		{"a\rë\ra\r", "", "a|ë"},
		{"a\n\xeb\n", "windows-1252", "a|ë"},
		{"a \n\xeb\n", "binary", "a |\xeb"},
		{"a\n\xeb\n", "", "line 2 is not valid UTF-8"},
		{"a\u00a0\n", "", "line 1 begins or ends with spaces"},
		{"\n \n", "", "there is no key to erase"},
	} {
		a := &app{stdin: strings.NewReader(c.file)}
		keys, err := a.keyList(&keyListFlags{file: "-", encoding: c.encoding}, nil)
		if got := string(bytes.Join(keys, []byte("|"))); err == nil && got != c.want || err != nil && !strings.HasPrefix(err.Error(), c.want) {
			t.Errorf("%q gives %q, %v; want %q", c.file, got, err, c.want)
		}
	}
}
