package schema

import (
	"reflect"
	"slices"
	"strings"
	"testing"
)

// If NewFields missed a field, the controller would send that field to an old host, which would reject the
// whole declaration.
func TestNewFieldsCoversEveryAddedResourceField(t *testing.T) {
	t.Parallel()
	released := strings.Fields(`id type after artifact path mode owner content sealed source digest strip image
		command entrypoint env env-files mounts ports networks dns devices limits user capabilities read-only
		restart stop-signal stop-timeout health labels exec args directory restart-on
		mounts.source mounts.target mounts.read-only
		health.http health.status health.tcp health.exec health.interval health.window`)
	onlyInModules := strings.Fields("cpus memory disk cloud-init root firmware emulate sandbox network")
	for prefix, part := range map[string]func(*Resource) any{
		"":        func(r *Resource) any { return r },
		"mounts.": func(r *Resource) any { r.Mounts = []Mount{{}}; return &r.Mounts[0] },
		"health.": func(r *Resource) any { r.Health = &Health{TCP: "a:1"}; return r.Health },
	} {
		for field := range reflect.TypeOf(part(&Resource{})).Elem().Fields() {
			var r Resource
			setNonZero(reflect.ValueOf(part(&r)).Elem().FieldByIndex(field.Index))
			name, _, _ := strings.Cut(prefix+field.Tag.Get("json"), ",")
			want := []string{name}
			if slices.Contains(released, name) || slices.Contains(onlyInModules, name) {
				want = nil
			}
			if got := r.NewFields(); !slices.Equal(got, want) {
				t.Errorf("with %s set, NewFields = %q, want %q", name, got, want)
			}
		}
	}
}

func setNonZero(v reflect.Value) {
	switch t := v.Type(); t.Kind() {
	case reflect.String:
		v.SetString("x")
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(t, 1, 1))
	case reflect.Pointer:
		v.Set(reflect.New(t.Elem()))
	case reflect.Map:
		v.Set(reflect.MakeMap(t))
		v.SetMapIndex(reflect.Zero(t.Key()), reflect.Zero(t.Elem()))
	default:
		v.SetInt(1)
	}
}

func FuzzExpandUndoesEscape(f *testing.F) {
	for _, seed := range []string{"", "$", "${", "$${a}", "$$${a}${b}$", "${secret.key}"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, err := Expand(Escape(text), func(Reference) (string, error) { return "expanded", nil })
		if err != nil || got != text {
			t.Errorf("Expand(Escape(%q)) = %q, %v", text, got, err)
		}
	})
}
