package isolation

import (
	"reflect"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func TestEveryFieldIsClassified(t *testing.T) {
	opaque := []reflect.Type{
		reflect.TypeFor[schema.Source](), reflect.TypeFor[schema.Built](), reflect.TypeFor[schema.Setting](),
		reflect.TypeFor[schema.Ulimit](), reflect.TypeFor[schema.Sealed](), reflect.TypeFor[schema.BuiltProfile](),
	}
	for parent := range fieldRules {
		for field := range parent.Fields() {
			if _, listed := permissionFor(parent, jsonName(field)); !listed {
				t.Errorf("%s.%s is refused in environments until it is listed in fieldRules", parent, field.Name)
			}
			inner := field.Type
			for slices.Contains([]reflect.Kind{reflect.Pointer, reflect.Slice, reflect.Map}, inner.Kind()) {
				inner = inner.Elem()
			}
			if inner.Kind() == reflect.Struct && fieldRules[inner] == nil && !slices.Contains(opaque, inner) {
				t.Errorf("%s needs an entry in fieldRules", inner)
			}
		}
	}
}
