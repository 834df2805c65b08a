package transport

import (
	"bytes"
	"encoding/json"
)

// Most fields of a response never change. A repeated query on a connection therefore ends with wantChanges, and the response
// may then be changesPrefix and only the fields that differ from the previous response. A field that is gone is null.
const (
	wantChanges   = "changes"
	changesPrefix = "+"
)

// lastAnswer holds the fields of the previous response on a connection. Both ends keep one.
type lastAnswer map[string]json.RawMessage

// encode returns the line for a response.
func (last *lastAnswer) encode(a Answer, onlyChanges bool) []byte {
	before := *last
	line, _ := json.Marshal(a) // an Answer is always valid JSON
	*last = nil
	_ = json.Unmarshal(line, last)
	if !onlyChanges {
		return append(line, '\n')
	}

	changes := lastAnswer{}
	for name := range before {
		changes[name] = nil
	}
	for name, value := range *last {
		changes[name] = value
		if bytes.Equal(value, before[name]) {
			delete(changes, name)
		}
	}
	line, _ = json.Marshal(changes)
	return []byte(changesPrefix + string(line) + "\n")
}

// decode returns the whole response that a line stands for.
func (last *lastAnswer) decode(line []byte) (a Answer, err error) {
	line, onlyChanges := bytes.CutPrefix(line, []byte(changesPrefix))
	if !onlyChanges {
		*last = nil
	}
	if err := json.Unmarshal(line, last); err != nil {
		return a, err
	}
	whole, _ := json.Marshal(last) // the fields have just been parsed
	err = json.Unmarshal(whole, &a)
	return a, err
}
