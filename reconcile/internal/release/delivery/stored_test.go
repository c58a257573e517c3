package delivery

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// Rows are written with encoding/json, and earlier releases also read them with it.
func TestDecodeStoredAgreesWithEncodingJSON(t *testing.T) {
	for _, empty := range []any{schema.Declaration{}, schema.Report{}, []api.Assignment{}, []api.Blocked{}} {
		kind := reflect.TypeOf(empty)
		for depth := range 8 { // fields below the depth are zero or null
			value := reflect.New(kind)
			fillFields(value.Elem(), depth)
			text, err := json.Marshal(value.Interface())
			if err != nil {
				t.Fatal(err)
			}
			got, want := reflect.New(kind).Interface(), reflect.New(kind).Interface()
			if err := json.Unmarshal(text, want); err != nil {
				t.Fatal(err)
			}
			if err := decodeStored(text, got); err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("decodeStored(%s) = %+v, %v, want %+v", text, got, err, want)
			}
		}
	}
}

// fillFields sets v and its exported fields to non-zero values, down to the given depth.
func fillFields(v reflect.Value, depth int) {
	switch {
	case depth == 0 || !v.CanSet():
	case v.Type() == reflect.TypeFor[json.RawMessage]():
		v.SetBytes([]byte(`{"Plugin":[1.0,null]}`))
	case v.Kind() == reflect.String:
		v.SetString("<é>")
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.CanInt(), v.CanUint(), v.CanFloat():
		v.Set(reflect.ValueOf(7).Convert(v.Type()))
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fillFields(v.Elem(), depth)
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fillFields(v.Index(0), depth-1)
	case v.Kind() == reflect.Map:
		key, element := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		fillFields(key, 1)
		fillFields(element, depth-1)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, element)
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			fillFields(v.Field(i), depth-1)
		}
	}
}
