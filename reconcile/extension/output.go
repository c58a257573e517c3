package extension

import (
	"context"
	"encoding/json"
	"reflect"
	"sync"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/schema"
)

// hideOutput returns a response without the application output that the caller may not read. It applies to every method,
// so that a new one cannot leak output by accident.
//
// Output is in [schema.Fault], [api.MachineOperation] and [command.Restarted], and never in a message. It belongs to the module that
// the nearest enclosing Module field names. Without one, the caller needs the permission on the whole mesh.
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
	filter.walk(filtered, "")
	return filtered.Interface()
}

type outputFilter struct{ logs func() Scope }

func (f outputFilter) walk(v reflect.Value, module string) {
	switch v.Kind() {
	case reflect.Pointer:
		f.walk(v.Elem(), module)
	case reflect.Struct:
		f.walkStruct(v, module)
	case reflect.Slice:
		if v.Type().Elem().Kind() != reflect.Uint8 {
			for i := range v.Len() {
				f.walk(v.Index(i), module)
			}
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
	case *api.Command:
		f.filterRestart(value)
	}
	fields := fieldsOf(v.Type())
	if fields.module != nil {
		if name, err := v.FieldByIndexErr(fields.module); err == nil && name.String() != "" {
			module = name.String()
		}
	}
	for _, field := range fields.walked {
		f.walk(v.Field(field.Index[0]), module)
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
		if encoded && field.Type.Kind() != reflect.String {
			fields.walked = append(fields.walked, field)
		}
	}
	structFieldsCache.Store(t, fields)
	return fields
}

// filterRestart filters the result of a command, if it is a restart.
func (f outputFilter) filterRestart(c *api.Command) {
	var result command.RestartOut
	if c.Kind != command.Restart.Name || json.Unmarshal(c.Result, &result) != nil {
		return
	}
	for i, resource := range result.Resources {
		if resource.Output != "" && !f.logs().Module(schema.ModuleOf(resource.Resource)) {
			result.Resources[i].Output = ""
			c.Result, _ = json.Marshal(result) // this type always marshals
		}
	}
}
