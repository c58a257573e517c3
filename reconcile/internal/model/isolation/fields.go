package isolation

import (
	"reflect"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// free marks the fields that need no permission.
const free = ""

// fieldRules lists the JSON fields of each type by the permission that they need. uses.go also checks the
// values of some free fields.
var fieldRules = map[reflect.Type]map[string]string{
	reflect.TypeFor[schema.Manifest](): {
		free: "schema module description requires claims capabilities settings resources own-secrets inputs compose url source artifacts recipe profiles " +
			"build-variables variableIds procfile restore-points soak",
		Provides:  "provides",
		HostPaths: "secrets",
	},
	reflect.TypeFor[schema.Provision]():   {free: "name scope port host", HostPaths: "grants"},
	reflect.TypeFor[schema.Requirement](): {free: "name optional extensions databases keyspace-events"},
	reflect.TypeFor[schema.Claim]():       {Claims: "role", HostPorts: "port", Devices: "device count topology"},
	reflect.TypeFor[schema.OwnSecret]():   {free: "given key-pair shared format", HostPaths: "path owner mode"},
	reflect.TypeFor[schema.Resource](): {
		free: `id type after artifact image command entrypoint env mounts ports networks dns limits user read-only restart
			stop-signal stop-timeout health files env-file-format run-once init working-dir hostname aliases extra-hosts tmpfs
			shm-size ulimits drop-capabilities groups security-options stdin-open tty routes when schedule time-zone timeout
			cpus memory disk cloud-init root firmware emulate sandbox network`,
		HostPaths:    "path mode owner content source digest strip sync-to env-files",
		Services:     "exec args directory restart-on handover",
		Devices:      "devices",
		Capabilities: "capabilities",
		Labels:       "labels", // programs that watch the engine act on labels
		Privileged:   "privileged sysctls sealed secrets expand-command",
	},
	reflect.TypeFor[schema.Procfile]():      {free: "file main before skip"},
	reflect.TypeFor[schema.BuiltCompose]():  {free: "env-files guards"},
	reflect.TypeFor[schema.ProxyGuard]():    {free: "container source host path open-hosts flags"},
	reflect.TypeFor[schema.Mount]():         {free: "volume target read-only disposable", HostPaths: "source create"},
	reflect.TypeFor[schema.Port]():          {free: "container host host-setting address protocol internal"},
	reflect.TypeFor[schema.Sandbox]():       {free: "warm"},
	reflect.TypeFor[schema.Limits]():        {free: "memory cpus pids"},
	reflect.TypeFor[schema.Health]():        {free: "http status tcp exec interval window timeout path port disable restart-after"},
	reflect.TypeFor[schema.ContainerFile](): {free: "target source content data mode owner"},
	reflect.TypeFor[schema.Route]():         {free: "host port path strip-path protocol redirect password-id response-timeout"},
}

// permissionFor returns the permission that a field of t needs, and whether fieldRules lists the field.
func permissionFor(t reflect.Type, field string) (permission string, listed bool) {
	for permission, fields := range fieldRules[t] {
		for name := range strings.FieldsSeq(fields) {
			if name == field {
				return permission, true
			}
		}
	}
	return Privileged, false
}

func jsonName(field reflect.StructField) string {
	name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
	return name
}

// fieldUses returns the restricted fields that are set in v, which is located at prefix.
func fieldUses(v reflect.Value, prefix string) (uses []Use) {
	switch v.Kind() {
	case reflect.Pointer:
		return fieldUses(v.Elem(), prefix)
	case reflect.Slice, reflect.Map:
		if fieldRules[v.Type().Elem()] != nil {
			for _, element := range v.Seq2() {
				uses = append(uses, fieldUses(element, prefix)...)
			}
		}
	case reflect.Struct:
		if fieldRules[v.Type()] != nil {
			return structUses(v, prefix)
		}
	}
	return uses
}

func structUses(v reflect.Value, prefix string) (uses []Use) {
	if resource, ok := v.Interface().(schema.Resource); ok {
		prefix = placeIn(resource, "")
	}
	for field, value := range v.Fields() {
		if value.IsZero() {
			continue
		}
		name := jsonName(field)
		if permission, _ := permissionFor(v.Type(), name); permission != free {
			uses = append(uses, Use{prefix + name, permission})
		}
		uses = append(uses, fieldUses(value, prefix+name+".")...)
	}
	return uses
}

func placeIn(r schema.Resource, field string) string { return "resources[" + r.ID + "]." + field }
