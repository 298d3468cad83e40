package demo

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"github.com/quirelog/quire/record"
)

// event is an earthquake as the live demo writes it.
type event struct {
	ID        string  `json:"id"`
	Magnitude float64 `json:"magnitude"`
	Depth     float64 `json:"depth_km"`
	Latitude  float64 `json:"latitude"`
	Longitude float64 `json:"longitude"`
	Network   string  `json:"network"`
	Occurred  string  `json:"occurred"`

	encoded []byte
}

// Columns of the catalogue.
const (
	timeColumn, latitudeColumn, longitudeColumn, depthColumn, magnitudeColumn = 0, 1, 2, 3, 4
	idColumn                                                                  = 11
)

// loadEvents returns the embedded catalogue as JSON events.
func loadEvents() ([]event, error) {
	q, err := load()
	if err != nil {
		return nil, err
	}
	events := make([]event, len(q.records))
	for i, rec := range q.records {
		fields := strings.Split(string(rec.Value), ",")
		if len(fields) <= idColumn {
			return nil, fmt.Errorf("embedded data: row %d has %d fields", i+1, len(fields))
		}
		number := func(column int) float64 {
			n, _ := strconv.ParseFloat(fields[column], 64) // an empty field is 0
			return n
		}
		e := event{
			ID: string(rec.Key) + fields[idColumn], Network: string(rec.Key), Magnitude: number(magnitudeColumn),
			Depth: number(depthColumn), Latitude: number(latitudeColumn), Longitude: number(longitudeColumn),
			Occurred: strings.NewReplacer("/", "-", " ", "T").Replace(fields[timeColumn]) + "Z",
		}
		if e.encoded, err = json.Marshal(e); err != nil {
			return nil, fmt.Errorf("embedded data: row %d: %w", i+1, err)
		}
		events[i] = e
	}
	return events, nil
}

// class returns the whole magnitude, such as "M4".
func (e *event) class() string { return fmt.Sprintf("M%d", int(e.Magnitude)) }

// record returns the event as a record with the given key.
func (e *event) record(key string) record.Record {
	return record.Record{
		Key: []byte(key), Value: e.encoded, Headers: []record.Header{{Key: "class", Value: []byte(e.class())}},
	}
}

// failure returns the reason for which the demo's worker fails to send an alert for the event, or "".
func (e *event) failure() string {
	switch {
	case e.Depth > 500:
		return "no message template for deep earthquakes"
	case e.Latitude < -52:
		return "no subscriber region contains the epicentre"
	case e.Magnitude >= 5.8:
		return "SMS gateway: 503 Service Unavailable"
	}
	return ""
}
