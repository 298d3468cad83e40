package cli

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"

	"github.com/quirelog/quire/record"
)

// parseInput parses text and returns a transcript: the records as key=value, any warnings, and the error with
// its hint.
func parseInput(t *testing.T, s inputFormat, text string) (lines []string) {
	t.Helper()
	src := openSource(t, s, text)
	for {
		it, err := src.next()
		if errors.Is(err, io.EOF) {
			return lines
		}
		if err != nil {
			hint := ""
			var own *cliError
			for e := err; errors.As(e, &own); e = own.err {
				hint = own.hint
			}
			return append(lines, "refused: "+err.Error(), "hint: "+hint)
		}
		if it.warning != "" {
			lines = append(lines, "remark: "+it.warning)
		}
		lines = append(lines, fmt.Sprintf("%s=%s", it.rec.Key, it.rec.Value))
	}
}

// checkParse fails the test unless parseInput returns want.
func checkParse(t *testing.T, s inputFormat, text string, want ...string) {
	t.Helper()
	if diff := cmp.Diff(want, parseInput(t, s, text)); diff != "" {
		t.Error(diff)
	}
}

func line(n uint64) *uint64 { return &n }

func TestCSVAcceptsSpreadsheetDialects(t *testing.T) {
	byName, byNumber := inputFormat{format: "csv", keyField: "Source"}, inputFormat{format: "csv", keyField: "2"}
	for _, tt := range []struct{ name, input string }{
		{"comma", "id,Source,size\n1,nc,2\n2,us,3\n"},
		{"semicolon and decimal comma", "id;Source;size\r\n1;nc;2,5\r\n2;us;3,25\r\n"},
		{"tab", "id\tSource\tsize\n1\tnc\ttwo, three\n2\tus\t3\n"},
		{"sep line", "sep=;\r\nid;Source;size\r\n1;nc;2\r\n2;us;3\r\n"},
		{"sep line of a spreadsheet that kept it as a row", "\"sep=,\",,\nid,Source,size\n1,nc,2\n2,us,3\n"},
		{"all in quotes", "\"id\",\"Source\",\"size\"\n\"1\",\"nc\",\"2\"\n\"2\",\"us\",\"3\"\n"},
		{"spaces after commas", "id, Source, size\n1,nc, 2\n2, \"us\", \"3, 4\"\n"},
		{"names in capitals, with spaces", "ID ,SOURCE ,SIZE \n1,nc,2\n2,us,3\n"},
		{"empty rows", "id,Source,size\n1,nc,2\n   \n,,\n2,us,3\n,,\n,,\n"},
		{"an empty column at the end", "id,Source,size,\n1,nc,2,\n2,us,3,\n"},
		{"line ends of old Macs", "id,Source,size\r1,nc,2\r2,us,3\r"},
		{"an index without a name", ",Source,size\n0,nc,2\n1,us,3\n"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			for _, s := range []inputFormat{byName, byNumber} {
				s.valueField = ""
				var keys []string
				for _, l := range parseInput(t, s, tt.input) {
					key, _, _ := strings.Cut(l, "=")
					keys = append(keys, key)
				}
				if got := strings.Join(keys, " "); got != "nc us" {
					t.Errorf("--key-field %s: keys %q", s.keyField, got)
				}
			}
		})
	}
}

func TestCSVTitleIsNotHeaderOrRecord(t *testing.T) {
	const table = "Source,Depth,Magnitude\nNC,1.2,1.5\n"
	for _, title := range []string{
		"Quarry blasts 2016,,\n", "Quarry blasts 2016\n\n", "Quarry blasts 2016,,\n,,\n", "# Exported: 2016\n# By: us\n",
	} {
		t.Run(title, func(t *testing.T) {
			checkParse(t, inputFormat{format: "csv", keyField: "Source"}, title+table, "NC=NC,1.2,1.5")
			checkParse(t, inputFormat{format: "csv", keyField: "1", header: line(uint64(strings.Count(title, "\n") + 1))}, title+table, "NC=NC,1.2,1.5")
			for _, s := range []inputFormat{{format: "csv"}, {format: "csv", keyField: "1"}} {
				if !s.anyField() && !strings.ContainsAny(title, ",#") {
					checkParse(t, s, title+table, "remark: line 3 has 3 fields, but the header on line 1 has 1", "=Source,Depth,Magnitude", "=NC,1.2,1.5")
					continue
				}
				first, _, _ := strings.Cut(strings.TrimRight(strings.SplitN(title, "\n", 2)[0], ","), "\n")
				checkParse(t, s, title+table,
					fmt.Sprintf("refused: line 1: %q looks like a title, not a header (invalid_argument)", first),
					"hint: set the line number of the header with --header-line")
			}
		})
	}
	checkParse(t, inputFormat{format: "csv", keyField: "1", header: line(0)}, "nc,1\nus,2\n", "nc=nc,1", "us=us,2")
	checkParse(t, inputFormat{format: "csv", keyField: "1", header: line(1)}, "Source,,\nnc,1,2\n", "nc=nc,1,2")
	checkParse(t, inputFormat{format: "csv", header: line(9)}, "Source\nnc\n", "refused: --header-line 9 is past the end of the input (usage)", "hint: ")
}

func TestCSVRejectsAmbiguousInput(t *testing.T) {
	csv := func(key string) inputFormat { return inputFormat{format: "csv", keyField: key} }
	const both = "Name;Size (m, wide);Year\nAnn;1,5;2016\n"
	checkParse(t, csv("1"), both, `refused: line 1: ambiguous delimiter, could be ',' or ';' (invalid_argument)`, "hint: set the delimiter with --delimiter")
	checkParse(t, csv("Year"), both, "2016=Ann;1,5;2016")
	checkParse(t, csv(""), both, "=Ann;1,5;2016")
	checkParse(t, inputFormat{format: "csv", keyField: "1", comma: ';'}, both, "Ann=Ann;1,5;2016")

	const amount = "id,amount,Source\n1,12,nc\n2,12,50,us\n"
	checkParse(t, csv("Source"), amount, "nc=1,12,nc",
		"refused: line 3: the record has 4 fields, but the header on line 1 has 3, so field 3 is ambiguous (invalid_argument)",
		"hint: quote fields that contain the delimiter, or set --delimiter")
	checkParse(t, csv("id"), amount, "1=1,12,nc", "remark: line 3 has 4 fields, but the header on line 1 has 3", "2=2,12,50,us")
	checkParse(t, csv("id"), "id,Source\n1,nc\nTotal: 1\n", "1=1,nc", "remark: line 3 has 1 field, but the header on line 1 has 2", "Total: 1=Total: 1")
	checkParse(t, csv("Source"), "id,Source\n1,nc\nTotal,\n,\n2,\n", "nc=1,nc",
		"remark: line 3: field Source is empty, so the record has an empty key", "=Total,", "=2,")
}

func TestCSVSingleColumnKeepsSeparators(t *testing.T) {
	for _, c := range []string{"|", ";", "\t"} {
		texts := []string{"user" + c + "42", "user" + c + "43"}
		input := "id\n" + texts[0] + "\n" + texts[1] + "\n"
		checkParse(t, inputFormat{format: "csv", keyField: "id"}, input, texts[0]+"="+texts[0], texts[1]+"="+texts[1])
		checkParse(t, inputFormat{format: "csv", valueField: " ID"}, input, "="+texts[0], "="+texts[1])
		checkParse(t, inputFormat{format: "csv", keyField: "1", header: line(1)}, input, texts[0]+"="+texts[0], texts[1]+"="+texts[1])
		checkParse(t, inputFormat{format: "csv", keyField: "id"}, "id,note\n"+texts[0]+",a"+c+"b\n", texts[0]+"="+texts[0]+",a"+c+"b")
		checkParse(t, inputFormat{format: "csv", keyField: "id"}, "Users of 2016\nid"+c+"name\n42"+c+"ann\n", "42=42"+c+"ann") // a title
	}
}

func TestCSVKeepsSpacesInValuesButNotNames(t *testing.T) {
	const input = "id, name ,when\n1, ann, 2016-01-03T04:34:59Z\n2,bob \t,\n3, \"eve \" ,\n"
	want := []string{`remark: line 2: the spaces around " ann" in field 2 are stored as part of it`, " ann=1", "bob \t=2", "eve =3"}
	for _, name := range []string{"name", " name ", "Name", "2"} {
		checkParse(t, inputFormat{format: "csv", keyField: name, valueField: "id", timeField: "when"}, input, want...)
	}
	checkParse(t, inputFormat{format: "csv", keyField: " id"}, "id, id\n1,2\n", "2=1,2") // an exact match takes precedence
}

func TestCSVPaddingAfterEverySeparatorIsSkipped(t *testing.T) {
	const input = "id, name, note\n1, Ann, \" door, ring twice\"\n2,   Bob, none\n3, Eve , x\n"
	checkParse(t, inputFormat{format: "csv", keyField: "name", valueField: "note"}, input,
		"Ann= door, ring twice", "Bob=none", `remark: line 4: the spaces around "Eve " in field 2 are stored as part of it`, "Eve =x")
	checkParse(t, inputFormat{format: "csv", keyField: "2"}, "id; name\n1; Ann\n", "Ann=1; Ann")
	checkParse(t, inputFormat{format: "csv", keyField: "2", header: line(0)}, "1, Ann\n",
		`remark: line 1: the spaces around " Ann" in field 2 are stored as part of it`, " Ann=1, Ann")
}

func TestCSVUnclosedQuoteReportsLine(t *testing.T) {
	rows := strings.Repeat("3,4,some more text in an ordinary line\n", maxLine/32)
	checkParse(t, inputFormat{format: "csv"}, "id,size,text\n1,2,ok\n2,\"15 inch,wide\n"+rows, "=1,2,ok",
		"refused: line 3: the quote that opens field 2 is never closed (invalid_argument)",
		"hint: correct the input, or choose its format with --format")
	checkParse(t, inputFormat{format: "csv"}, "id,size,text\n2,\"15 inch,wide\n3,4,\"ok\"\n",
		"refused: line 3: unexpected text after the closing quote of field 2, which starts on line 2 (invalid_argument)",
		"hint: correct the input, or choose its format with --format")
}

func TestInputDecodesEncodingsAndGzip(t *testing.T) {
	inputs := map[string]string{
		"lines": "one\r\nMüller\r\n", "csv": "name\r\none\r\nMüller\r\n", "jsonl": "{\"value\":\"one\"}\r\n{\"value\":\"Müller\"}\r\n",
	}
	packed := func(s string) string {
		var b bytes.Buffer
		z := gzip.NewWriter(&b)
		_, _ = io.WriteString(z, s)
		_ = z.Close()
		return b.String()
	}
	written := func(by interface{ String(string) (string, error) }, s string) string {
		out, err := by.String(s)
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	marked := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM)
	for format, text := range inputs {
		t.Run(format, func(t *testing.T) {
			want := []string{"=one", "=Müller"}
			for name, input := range map[string]string{
				"as it is":                text,
				"byte order mark":         "\ufeff" + text,
				"UTF-16":                  written(marked.NewEncoder(), text),
				"UTF-16, big end first":   written(unicode.UTF16(unicode.BigEndian, unicode.UseBOM).NewEncoder(), text),
				"gzip":                    packed(text),
				"gzip of UTF-16":          packed(written(marked.NewEncoder(), text)),
				"gzip in two parts":       packed(text[:5]) + packed(text[5:]),
				"gzip of byte order mark": packed("\ufeff" + text),
			} {
				t.Run(name, func(t *testing.T) { checkParse(t, inputFormat{format: format}, input, want...) })
			}
			checkParse(t, inputFormat{format: format, encoding: "windows-1252"}, written(charmap.Windows1252.NewEncoder(), text), want...)
			checkParse(t, inputFormat{format: format, encoding: "utf-16le"},
				written(unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM).NewEncoder(), text), want...)
		})
	}
}

func TestBinaryInputIsReportedOrPassedThrough(t *testing.T) {
	lines, binary := inputFormat{format: "lines"}, inputFormat{format: "lines", encoding: binaryEncoding}
	checkParse(t, lines, "one\nM\xfcller\nM\xfcller\n", "=one",
		"remark: line 2 is not valid UTF-8 and is stored unchanged; set --encoding, such as windows-1252, to convert it", "=M\xfcller", "=M\xfcller")
	checkParse(t, binary, "\xff\xfeM\xfcller\n", "=\xff\xfeM\xfcller")
	checkParse(t, lines, "o\x00n\x00e\x00\n\x00", "refused: line 1: the input looks like UTF-16 without a byte order mark (invalid_argument)",
		"hint: use --encoding utf-16le, or --encoding binary to keep the raw bytes")
	checkParse(t, lines, "PK\x03\x04 xl/workbook.xml", "refused: the input is a workbook or an archive, not text (invalid_argument)",
		"hint: save the sheet as CSV UTF-8, or unpack the archive")
	checkParse(t, lines, "one\rtwo\r", "remark: line 1 contains carriage returns; lines must end with LF or CRLF", "=one\rtwo")
	checkParse(t, lines, "\x1f\x8b", "refused: the compressed input is corrupt or truncated: unexpected EOF (invalid_argument)", "hint: recreate the file or copy it again")
}

func TestJSONLinesFieldSelection(t *testing.T) {
	events := inputFormat{format: "jsonl", keyField: "user"}
	checkParse(t, events, `{"user":"ada","n":1}`+"\n"+` {"user":7, "n":[2]} `+"\n"+`{"user":null}`,
		`ada={"user":"ada","n":1}`, `7={"user":7, "n":[2]}`, "remark: line 3: field user is empty", `={"user":null}`)
	checkParse(t, events, `{"usr":"ada","n":1}`, "refused: line 1: field user not found; the object has n, usr (invalid_argument)",
		"hint: correct the input, or choose its format with --format")
	events.valueField = "n"
	checkParse(t, events, `{"user":"ada","n":1.50}`+"\n"+`{"user":"ada","n":{"a": "b"}}`+"\n"+`{"user":"ada","n":"text"}`+"\n"+`{"user":"ada","n":{"base64":"/w=="}}`,
		"ada=1.50", `ada={"a": "b"}`, "ada=text", "ada=\xff")

	const unnamed = "hint: select the key and value fields with --key-field and --value-field"
	plain := inputFormat{format: "jsonl"}
	checkParse(t, plain, `{"user":"ada"}`, `refused: line 1: json: unknown field "user" (invalid_argument)`, unnamed)
	checkParse(t, plain, `{"value":{"a":1}}`, `refused: line 1: keys and values must be strings or {"base64": "…"} (invalid_argument)`, unnamed)
	for input, hint := range map[string]string{
		`[{"value":"a"},`: "hint: each line must be one object; convert an array with `jq -c '.[]'`",
		"{\n":             "hint: each line must be one complete object; convert the input with `jq -c .`",
	} {
		if got := parseInput(t, plain, input); got[len(got)-1] != hint {
			t.Errorf("%s: %q", input, got)
		}
	}
}

func TestInputFieldsSetTimeAndMessageID(t *testing.T) {
	want := time.Date(2016, 1, 3, 4, 34, 59, 610e6, time.UTC)
	for format, input := range map[string]string{
		"csv":   "when,order\n2016/01/03 04:34:59.61,17\n,18\n",
		"jsonl": `{"when":"2016-01-03T04:34:59.61Z","order":17}` + "\n" + `{"when":null,"order":"18"}`,
	} {
		src := openSource(t, inputFormat{format: format, timeField: "when", idField: "order"}, input)
		for i, want := range []time.Time{want, {}} {
			it, err := src.next()
			if err != nil || !it.rec.Time.Equal(want) {
				t.Fatalf("%s: %s, %v", format, it.rec.Time, err)
			}
			if id := record.MessageID(strconv.Itoa(17 + i)); !slices.ContainsFunc(it.rec.Headers, func(h record.Header) bool {
				return h.Key == id.Key && string(h.Value) == string(id.Value)
			}) {
				t.Errorf("%s: headers %v", format, it.rec.Headers)
			}
		}
	}
	checkParse(t, inputFormat{format: "csv", idField: "order"}, "n,order\n1,\n",
		"refused: line 2: the message ID must not be empty (invalid_argument)",
		"hint: correct the input, or choose its format with --format")
	checkParse(t, inputFormat{format: "csv", timeField: "when"}, "when,n\n03.01.2016,1\n",
		`refused: line 2: invalid time "03.01.2016": day and month are ambiguous: set --date-order to dmy or mdy (invalid_argument)`,
		"hint: correct the input, or choose its format with --format")
}

func TestConsumeJSONRoundTripsThroughProduce(t *testing.T) {
	at := time.Date(2026, 12, 24, 7, 0, 0, 123456e3, time.UTC)
	for _, want := range []record.Record{
		{Key: []byte("k"), Value: []byte("v\n\xff"), Time: at, Headers: []record.Header{{Key: "h", Value: []byte("1")}, {Key: "h", Value: []byte("2")}}},
		{Key: []byte{}, Value: []byte{}, Time: time.Unix(0, 0).UTC()},
		{Key: []byte("gone"), Value: []byte{}, Time: at, Deleted: true},
		{Key: []byte("ends"), Value: []byte("v"), Time: at, Expires: at.Add(time.Hour), NotBefore: at.Add(time.Minute)},
	} {
		printed := recordJSON(nil, want, "vAQA")
		it, err := openSource(t, inputFormat{format: "jsonl"}, string(printed)).next()
		if err != nil {
			t.Fatalf("%s: %v", printed, err)
		}
		if diff := cmp.Diff(want, it.rec); diff != "" {
			t.Errorf("%s: %s", printed, diff)
		}
	}
}
