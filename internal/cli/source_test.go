package cli

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// collect reads all records of src and formats each as key=value@line.
func collect(src source) (got []string, err error) {
	for {
		it, err := src.next()
		if errors.Is(err, io.EOF) {
			return got, nil
		}
		if err != nil {
			return got, err
		}
		key := string(it.rec.Key)
		if it.rec.Key == nil {
			key = "none"
		}
		got = append(got, fmt.Sprintf("%s=%s@%d", key, it.rec.Value, it.line))
	}
}

// openSource returns a source that parses text in the given format.
func openSource(t *testing.T, s inputFormat, text string) source {
	t.Helper()
	err := s.check()
	src, e := s.source(strings.NewReader(text))
	if err != nil || e != nil {
		t.Fatal(err, e)
	}
	return src
}

func TestLineSourceHandlesLineEndings(t *testing.T) {
	long := strings.Repeat("x", 1<<20)
	got, err := collect(openSource(t, inputFormat{format: "lines"}, "a\nb\r\n\n"+long+"\nc\rd\nlast"))
	if err != nil {
		t.Fatal(err)
	}
	want := []string{"none=a@1", "none=b@2", "none=@3", "none=" + long + "@4", "none=c\rd@5", "none=last@6"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestCSVKeepsRowTextAndExtractsKey(t *testing.T) {
	const header = "id,Source,note\r\n"
	tests := []struct {
		name, input, keyField string
		want                  []string
	}{
		{"no key", header + "1,nc,x\r\n", "", []string{"none=1,nc,x@2"}},
		{"key by name", header + "1,nc,x\n2,us,y\n", "Source", []string{"nc=1,nc,x@2", "us=2,us,y@3"}},
		{"key by number", header + "1,nc,x", "2", []string{"nc=1,nc,x@2"}},
		{"a name goes before a number", "2,b\nx,y\n", "2", []string{"x=x,y@2"}},
		{"a quoted line end", header + "1,nc,\"a\r\nb\"\r\n2,us,z\r\n", "Source", []string{"nc=1,nc,\"a\r\nb\"@2", "us=2,us,z@4"}},
		{"quoted commas and quotes in the key", header + "1,\"n,\"\"c\"\"\",x\n", "Source", []string{"n,\"c\"=1,\"n,\"\"c\"\"\",x@2"}},
		{"a quote within a plain field is text", header + "1,nc,5\" pipe\n2,us,y\n", "Source", []string{"nc=1,nc,5\" pipe@2", "us=2,us,y@3"}},
		{"an empty key is a key", header + "1,,x\n2,\"\",y\n", "Source", []string{"=1,,x@2", "=2,\"\",y@3"}},
		{"empty lines are no records", header + "\n1,nc,x\n\r\n\n", "Source", []string{"nc=1,nc,x@3"}},
		{"a byte order mark is not part of a name", "\ufeffSource,b\nnc,1\n", "Source", []string{"nc=nc,1@2"}},
		{"quoted names", "\"a b\",c\n1,2\n", "a b", []string{"1=1,2@2"}},
		{"names alone", header, "Source", nil},
		{"nothing", "", "Source", nil},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			got, err := collect(openSource(t, inputFormat{format: "csv", keyField: tt.keyField}, tt.input))
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(tt.want, got); diff != "" {
				t.Error(diff)
			}
		})
	}
}

func TestJSONLinesHaveKeysValuesHeadersAndBytes(t *testing.T) {
	src := openSource(t, inputFormat{format: "jsonl"}, `{"key":"a","value":"b","headers":{"h":"1","i":["2",{"base64":"/w=="}]}}
{"key":{"base64":"/wA="},"value":{"base64":""}}

{"type":"gap","reason":"retention","records":3}
{"type":"record","key":null,"value":"c","headers":{},"time":"2016-01-01T00:30:04.91Z"}
{"type":"cursor","cursor":"x"}
`)
	var got []record.Record
	for {
		it, err := src.next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, it.rec)
	}
	if len(got) != 3 {
		t.Fatalf("%d records, want 3", len(got))
	}
	headers := []record.Header{{Key: "h", Value: []byte("1")}, {Key: "i", Value: []byte("2")}, {Key: "i", Value: []byte{0xff}}}
	if diff := cmp.Diff(headers, got[0].Headers); diff != "" {
		t.Error(diff)
	}
	if string(got[1].Key) != "\xff\x00" {
		t.Errorf("key %q from base64", got[1].Key)
	}
	if got[2].Key != nil || got[2].Time.UnixMilli() != 1451608204910 {
		t.Errorf("record %+v", got[2])
	}
}

func TestMalformedInputReportsLine(t *testing.T) {
	tests := []struct {
		name, format, keyField, input string
		want                          string
		code                          status.Code
	}{
		{"text after a quote", "csv", "", "a,b\n1,\"x\"y\n", "line 2: unexpected text after the closing quote of field 2", status.InvalidArgument},
		{"a quote that stays open", "csv", "", "a,b\n1,\"x\n2,y\n", "line 2: the quote that opens field 2", status.InvalidArgument},
		{"a row without the key", "csv", "b", "a,b\n1\n", "line 2: the record has only 1 field,", status.InvalidArgument},
		{"no such field", "csv", "c", "a,b\n1,2\n", `has no field "c"`, status.UsageError},
		{"a field number too high", "csv", "3", "a,b\n1,2\n", `has no field "3"`, status.UsageError},
		{"names that end with CR alone", "csv", "", "a,b\r1,2\r3,4\n", "must end with LF or CRLF", status.InvalidArgument},
		{"no JSON", "jsonl", "", "{}\nhello\n", "line 2: ", status.InvalidArgument},
		{"two objects", "jsonl", "", "{} {}\n", "unexpected data after the JSON object", status.InvalidArgument},
		{"a name that nobody knows", "jsonl", "", `{"vlaue":"x"}`, `unknown field "vlaue"`, status.InvalidArgument},
		{"a value that is no text", "jsonl", "", `{"value":1}`, "strings or", status.InvalidArgument},
		{"bytes that are no text", "jsonl", "", "{\"value\":\"\xff\"}", "base64", status.InvalidArgument},
		{"half of a character", "jsonl", "", `{"value":"\ud83d!"}`, "surrogate", status.InvalidArgument},
		{"headers that are no object", "jsonl", "", `{"headers":[]}`, "must be an object", status.InvalidArgument},
		{"another type", "jsonl", "", `{"type":"node"}`, `must be "record"`, status.InvalidArgument},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			_, err := collect(openSource(t, inputFormat{format: tt.format, keyField: tt.keyField}, tt.input))
			if err == nil || !strings.Contains(err.Error(), tt.want) || status.CodeOf(err) != tt.code {
				t.Errorf("%v, want %q (%s)", err, tt.want, tt.code)
			}
		})
	}
}

// endlessLine is a reader that yields an infinite line.
type endlessLine struct{ read int }

func (e *endlessLine) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = '"'
	}
	e.read += len(p)
	return len(p), nil
}

func TestEndlessLineFailsAtLimit(t *testing.T) {
	for _, format := range []string{"lines", "csv", "jsonl"} {
		t.Run(format, func(t *testing.T) {
			endless := &endlessLine{}
			src, err := (&inputFormat{format: format}).source(endless)
			if err == nil {
				_, err = collect(src)
			}
			if status.CodeOf(err) != status.RecordTooLarge {
				t.Errorf("%v, want %s", err, status.RecordTooLarge)
			}
			if endless.read > maxLine+1<<20 {
				t.Errorf("%d bytes were read for a limit of %d", endless.read, maxLine)
			}
		})
	}
}

// FuzzCSVLosesNothing checks that the parsed rows, together with their line endings, reproduce the input.
func FuzzCSVLosesNothing(f *testing.F) {
	f.Add("a,b\n1,\"x\ny\"\n")
	f.Add("a\r\n\"\"\"\"\r\n")
	f.Fuzz(func(t *testing.T, input string) {
		if strings.HasPrefix(input, "\ufeff") {
			return
		}
		src := &csvSource{in: newLineReader(strings.NewReader(input)), rec: csvRecord{comma: ','}}
		rest := input
		for {
			if src.scan() != nil {
				return
			}
			for strings.HasPrefix(rest, "\n") || strings.HasPrefix(rest, "\r\n") {
				rest = strings.TrimPrefix(strings.TrimPrefix(rest, "\r"), "\n")
			}
			if !strings.HasPrefix(rest, string(src.rec.text)) {
				t.Fatalf("record %q does not match the input at %q", src.rec.text, rest)
			}
			rest = rest[len(src.rec.text):]
		}
	})
}

func TestJSONFieldsCanBeNested(t *testing.T) {
	const line = `{"a.b":"top","a":{"b":"nested","c.d":{"e":7}},"_id":{"$oid":"65a1"},"tags":["x",{"y":"z"}],"n":1}`
	for path, want := range map[string]string{
		"a.b": "top", "a.c.d.e": "7", "_id.$oid": "65a1", "_id": `{"$oid":"65a1"}`, "tags.1.y": "z",
		"a.x": "field a.x not found; a has b, c.d", "n.x": "field n.x not found; n has no fields",
		"x.y": "field x.y not found; the object has _id, a, a.b, n, tags",
	} {
		it, err := openSource(t, inputFormat{format: "jsonl", keyField: path}, line).next()
		if string(it.rec.Key) != want && (err == nil || !strings.Contains(err.Error(), want+" (")) {
			t.Errorf("%s: key %q, error %v; want %s", path, it.rec.Key, err, want)
		}
	}
}

func TestTimeFieldReadsMongoDBExports(t *testing.T) {
	for _, c := range []struct {
		path, value string
		want        int64
	}{
		{"at", `{"$date":"2024-01-12T21:00:00.5Z"}`, 1705093200500},
		{"at", `{"$date":1705093200500}`, 1705093200500},
		{"at", `{ "$date": {"$numberLong": "946684800000"} }`, 946684800000},
		{"at.$date", `{"$date":{"$numberLong":"1705093200"}}`, 1705093200},
		{"at.$date.$numberLong", `{"$date":{"$numberLong":"946684800000"}}`, 946684800000},
		{"at", `{"$timestamp":{"t":1705093200,"i":3}}`, 1705093200000},
		{"at", `{"$oid":"65a1a8500000000000000000"}`, 1705093200000},
		{"at", `{"$numberLong":"1705093200"}`, 1705093200000},
		{"at.sent", `{"sent":"2024-01-12T21:00:00Z"}`, 1705093200000},
	} {
		it, err := openSource(t, inputFormat{format: "jsonl", timeField: c.path}, `{"at":`+c.value+`}`).next()
		if err != nil || it.rec.Time.UnixMilli() != c.want {
			t.Errorf("%s of %s: %d, %v; want %d", c.path, c.value, it.rec.Time.UnixMilli(), err, c.want)
		}
	}
	for _, value := range []string{`{"$date":"soon"}`, `{"$date":{}}`, `{"$oid":"65"}`, `{}`} {
		if _, err := openSource(t, inputFormat{format: "jsonl", timeField: "at"}, `{"at":`+value+`}`).next(); err == nil {
			t.Errorf("%s was accepted as a time", value)
		}
	}
}
