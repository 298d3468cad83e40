package demo

import (
	"bytes"
	"compress/gzip"
	_ "embed"
	"encoding/csv"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/quirelog/quire/record"
)

// compressed holds the earthquakes of 2016 from the ANSS composite catalogue, via NCEDC, doi:10.7932/NCEDC.
//
//go:embed data/earthquakes-2016.csv.gz
var compressed []byte

// Source is the attribution for the data set.
const Source = "ANSS composite catalogue, via NCEDC, doi:10.7932/NCEDC"

// quakes is the data set as records. Each value is a line of the catalogue, keyed by the seismic network that
// reported it. A third of the records share one key, which gives a realistic skew.
type quakes struct {
	records []record.Record
	bytes   int
	// perKey maps each key to the indexes of its records, in order.
	perKey map[string][]int
	// classes holds the integer part of each record's magnitude.
	classes []int
}

// Catalogue returns the data set as CSV with a header line.
func Catalogue() ([]byte, error) {
	unzip, err := gzip.NewReader(bytes.NewReader(compressed))
	if err != nil {
		return nil, fmt.Errorf("embedded data: %w", err)
	}
	text, err := io.ReadAll(unzip)
	if err != nil {
		return nil, fmt.Errorf("embedded data: %w", err)
	}
	return text, nil
}

func load() (*quakes, error) {
	text, err := Catalogue()
	if err != nil {
		return nil, err
	}
	return parse(text)
}

// parse parses the catalogue. Its fields must not contain newlines.
func parse(text []byte) (*quakes, error) {
	rows, err := csv.NewReader(bytes.NewReader(text)).ReadAll()
	if err != nil {
		return nil, fmt.Errorf("embedded data: %w", err)
	}
	lines := bytes.Split(bytes.TrimSuffix(text, []byte("\n")), []byte("\n"))
	if len(lines) != len(rows) {
		return nil, fmt.Errorf("embedded data: %d rows in %d lines", len(rows), len(lines))
	}
	source, magnitude := slices.Index(rows[0], "Source"), slices.Index(rows[0], "Magnitude")
	if source < 0 || magnitude < 0 {
		return nil, fmt.Errorf("embedded data: field Source or Magnitude is missing")
	}
	q := &quakes{perKey: map[string][]int{}}
	for i, line := range lines[1:] {
		key := rows[i+1][source]
		q.records = append(q.records, record.Record{Key: []byte(key), Value: line})
		q.perKey[key] = append(q.perKey[key], i)
		q.bytes += len(key) + len(line)
		m, err := strconv.ParseFloat(rows[i+1][magnitude], 64)
		if err != nil {
			return nil, fmt.Errorf("embedded data: invalid magnitude in row %d: %w", i+1, err)
		}
		q.classes = append(q.classes, int(m))
	}
	return q, nil
}
