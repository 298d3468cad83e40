package ownership

import (
	"bytes"
	"encoding/hex"
	"reflect"
	"testing"
)

var goldenValues = map[string]Value{
	"01020209":           {Term: 1, Serial: 2, State: []byte{2, 9}},
	"0102f00304050209":   {Term: 1, Serial: 2, Role: Pointer, Placement: Placement{3, 4, 5}, State: []byte{2, 9}},
	"0102f1030405f40607": {Term: 1, Serial: 2, Role: Hosted, Placement: Placement{3, 4, 5}, Base: 6, State: []byte{7}},
	"0102f20004050209":   {Term: 1, Serial: 2, Role: Leaving, Placement: Placement{0, 4, 5}, State: []byte{2, 9}},
	"0002f3030405":       {Serial: 2, Role: Deleting, Placement: Placement{3, 4, 5}, State: []byte{}},
}

func TestGoldenValues(t *testing.T) {
	for text, want := range goldenValues {
		b, _ := hex.DecodeString(text)
		if got, err := ParseValue(b); err != nil || !reflect.DeepEqual(got, want) || !bytes.Equal(want.Append(nil), b) {
			t.Errorf("%s decodes to %+v, %v; %+v encodes to %x", text, got, err, want, want.Append(nil))
		}
	}
	for _, text := range []string{"", "01", "0102f0", "0102f0000405", "0102f1400405", "0102f400"} {
		b, _ := hex.DecodeString(text)
		if got, err := ParseValue(b); err == nil {
			t.Errorf("invalid value %q decodes to %+v", text, got)
		}
	}
}

func FuzzParseValue(f *testing.F) {
	for _, v := range goldenValues {
		f.Add(v.Append(nil))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if v, err := ParseValue(b); err == nil && !bytes.Equal(v.Append(nil), b) {
			t.Errorf("%x encodes again as %x", b, v.Append(nil))
		}
	})
}
