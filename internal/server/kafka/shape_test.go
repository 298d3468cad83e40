package kafka

import (
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// populate gives every string, pointer and slice in v some content.
func populate(v reflect.Value) {
	switch v.Kind() {
	case reflect.String:
		v.SetString("abc")
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		populate(v.Elem())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		populate(v.Index(0))
		populate(v.Index(1))
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() {
				populate(value)
			}
		}
	}
}

func TestShapesMatchEncodingOfEveryVersion(t *testing.T) {
	table := newRequestTable()
	for key, row := range table {
		if newest, _ := kversion.V2_8_0().LookupMaxKeyVersion(key.Int16()); row.maxVersion < newest {
			t.Errorf("%s is served up to version %d, want at least %d", key.Name(), row.maxVersion, newest)
		}
		if _, ok := shapes[key]; !ok && row.stream == nil {
			t.Errorf("%s has no shape", key.Name())
		}
	}
	for key, text := range shapes {
		for version := range table[key].maxVersion + 1 {
			req := kmsg.RequestForKey(key.Int16())
			populate(reflect.ValueOf(req).Elem())
			req.SetVersion(version)
			body, s := req.AppendTo(nil), parseShape(text)
			if _, err := s.countElements(body, version, req.IsFlexible()); err != nil {
				t.Errorf("%s %d: %v", key.Name(), version, err)
			}
			if len(body) == 0 {
				continue
			}
			if _, err := s.countElements(body[:len(body)-1], version, req.IsFlexible()); err == nil {
				t.Errorf("%s %d: the shape ends before the body", key.Name(), version)
			}
		}
	}
}
