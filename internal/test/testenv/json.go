package testenv

import (
	"encoding/json"
	"reflect"
)

// DecodeJSON replaces the value that into points to. With [json.Unmarshal] alone, a test that polls into one variable would
// still see the fields that a later response omits.
func DecodeJSON(text string, into any) error {
	reflect.ValueOf(into).Elem().SetZero()
	return json.Unmarshal([]byte(text), into)
}
