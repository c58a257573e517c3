//go:build compat

package compat

import (
	"cmp"
	"go/types"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// The exported types include the requests and responses of all API methods, and the documents of package schema.
func TestReleasedJSONFieldsRemain(t *testing.T) {
	assertNothingRemoved(t, func(t *testing.T, dir string) (fields []string) {
		for _, p := range loadSource(t, dir).public {
			for _, name := range p.Scope().Names() {
				if object, ok := p.Scope().Lookup(name).(*types.TypeName); ok && object.Exported() && hasJSONTags(object.Type()) {
					fields = append(fields, describeJSON(strings.TrimPrefix(p.Path(), modulePath+"/")+"."+name, object.Type(), nil)...)
				}
			}
		}
		return fields
	})
}

func hasJSONTags(typ types.Type) bool {
	fields, ok := typ.Underlying().(*types.Struct)
	for i := 0; ok && i < fields.NumFields(); i++ {
		if reflect.StructTag(fields.Tag(i)).Get("json") != "" {
			return true
		}
	}
	return false
}

// describeJSON returns a statement about each value in the JSON encoding of a type, such as "api.Node.labels[] is string".
// parents holds the structs that contain the value.
func describeJSON(path string, typ types.Type, parents []*types.Struct) []string {
	if named, ok := types.Unalias(typ).(*types.Named); ok && !isMesh(named.Obj().Pkg()) {
		return []string{path + " is " + named.String()}
	}
	switch typ := typ.Underlying().(type) {
	case *types.Pointer:
		return describeJSON(path, typ.Elem(), parents)
	case *types.Slice:
		return describeJSON(path+"[]", typ.Elem(), parents)
	case *types.Map:
		return describeJSON(path+"{}", typ.Elem(), parents)
	case *types.Struct:
		return append(describeJSONFields(path, typ, parents), path+" is an object")
	default:
		return []string{path + " is " + typ.String()}
	}
}

func describeJSONFields(path string, fields *types.Struct, parents []*types.Struct) (statements []string) {
	if slices.Contains(parents, fields) {
		return nil
	}
	parents = append(parents, fields)
	for i := range fields.NumFields() {
		field, tag := fields.Field(i), reflect.StructTag(fields.Tag(i)).Get("json")
		name, _, _ := strings.Cut(tag, ",")
		switch {
		case tag == "-":
		case field.Embedded() && name == "":
			statements = append(statements, describeJSON(path, field.Type(), parents)...)
		case field.Exported():
			statements = append(statements, describeJSON(path+"."+cmp.Or(name, field.Name()), field.Type(), parents)...)
		}
	}
	return statements
}
