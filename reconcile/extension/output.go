package extension

import (
	"context"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// messageFields names the fields that can quote a host's message, in lower case.
var messageFields = []string{"message", "cause", "what", "warnings"}

// hideOutput returns a response without the application output that the caller may not read. It applies to every method,
// so that a new one cannot leak output by accident.
//
// Output is in [schema.Fault.Output], and in the messages that older controllers stored. It belongs to the module that the
// nearest enclosing Module field names. Without one, the caller needs the permission on the whole mesh.
func hideOutput(ctx context.Context, c *MethodContext, response any) any {
	action := api.ResourceLogs.Action
	if response == nil || c.Caller.Allows(action) {
		return response
	}
	filter := outputFilter{sync.OnceValue(func() Scope { // most responses have no output, and need no query
		scopes, err := c.Scopes(ctx, action)
		if err != nil {
			c.Log.Warn("failed to check the permission for logs; omitting application output", "caller", c.Caller.Name, "error", err)
			return Scope{Limited: true}
		}
		return scopes[action]
	})}
	filtered := reflect.New(reflect.TypeOf(response)).Elem()
	filtered.Set(reflect.ValueOf(response))
	filter.walk(filtered, "", "")
	return filtered.Interface()
}

type outputFilter struct{ logs func() Scope }

// walk filters v, which is the value of the named field or one of its elements.
func (f outputFilter) walk(v reflect.Value, field, module string) {
	switch v.Kind() {
	case reflect.Pointer:
		f.walk(v.Elem(), field, module)
	case reflect.Struct:
		f.walkStruct(v, module)
	case reflect.String:
		if v.Len() == 0 || !isMessageField(field) {
			return
		}
		if message, output := schema.CutOutput(v.String()); output != "" && !f.logs().Module(module) {
			v.SetString(message)
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() != reflect.Uint8 {
			for i := range v.Len() {
				f.walk(v.Index(i), field, module)
			}
		} else if _, output := schema.CutOutput(string(v.Bytes())); output != "" && v.Type() == reflect.TypeFor[json.RawMessage]() {
			f.filterJSON(v, module)
		}
	}
}

func (f outputFilter) walkStruct(v reflect.Value, module string) {
	switch value := v.Addr().Interface().(type) {
	case *schema.Fault:
		if value.Output != "" && !f.logs().Module(module) {
			value.Output = ""
		}
		return
	case *api.MachineOperation:
		if value.Output != "" && !f.logs().Module(module) {
			value.Output = ""
		}
	case *api.Event:
		f.filterOlderFailure(value)
	}
	fields := fieldsOf(v.Type())
	if fields.module != nil {
		if name, err := v.FieldByIndexErr(fields.module); err == nil && name.String() != "" {
			module = name.String()
		}
	}
	for _, field := range fields.walked {
		f.walk(v.Field(field.Index[0]), field.Name, module)
	}
}

// structFields lists the fields of a struct that an outputFilter reads.
type structFields struct {
	module []int // index of the field Module, or nil
	walked []reflect.StructField
}

var structFieldsCache sync.Map // by reflect.Type

func fieldsOf(t reflect.Type) *structFields {
	if cached, ok := structFieldsCache.Load(t); ok {
		return cached.(*structFields)
	}
	fields := &structFields{}
	if field, ok := t.FieldByName("Module"); ok && field.Type.Kind() == reflect.String {
		fields.module = field.Index
	}
	for field := range t.Fields() {
		encoded := field.IsExported() && field.Tag.Get("json") != "-"
		if encoded && (field.Type.Kind() != reflect.String || isMessageField(field.Name)) {
			fields.walked = append(fields.walked, field)
		}
	}
	structFieldsCache.Store(t, fields)
	return fields
}

func isMessageField(name string) bool {
	return slices.ContainsFunc(messageFields, func(field string) bool { return strings.EqualFold(field, name) })
}

// filterJSON filters the data of an event or the result of a command.
func (f outputFilter) filterJSON(raw reflect.Value, module string) {
	if !f.logs().Module(module) {
		raw.SetBytes(cutOutputInJSON(raw.Bytes(), ""))
	}
}

func cutOutputInJSON(value json.RawMessage, field string) json.RawMessage {
	var text string
	var list []json.RawMessage
	var object map[string]json.RawMessage
	var filtered any = value
	switch {
	case isMessageField(field) && json.Unmarshal(value, &text) == nil:
		filtered, _ = schema.CutOutput(text)
	case json.Unmarshal(value, &list) == nil:
		for i := range list {
			list[i] = cutOutputInJSON(list[i], field)
		}
		filtered = list
	case json.Unmarshal(value, &object) == nil:
		for name := range object {
			object[name] = cutOutputInJSON(object[name], name)
		}
		filtered = object
	}
	encoded, _ := json.Marshal(filtered) // nil if value is not JSON
	return encoded
}

// filterOlderFailure reduces the cause of a node.failing event without a reason to the resource's ID. Older controllers
// published those, and the rest may be bare output.
func (f outputFilter) filterOlderFailure(event *api.Event) {
	var data struct{ Cause, Reason string }
	if event.Type != "node.failing" || json.Unmarshal(event.Data, &data) != nil || data.Reason != "" {
		return
	}
	if id := (schema.Report{Cause: data.Cause}).Failures().Resource; id != "" && !f.logs().Module(schema.ModuleOf(id)) {
		event.Data, _ = json.Marshal(map[string]string{"cause": id}) // cannot fail for strings
	}
}
