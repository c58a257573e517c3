package extension

import (
	"context"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

func noopMethod(group, name, action string) Method {
	return Handle(api.Call[api.None, api.None]{Group: group, Method: name, Action: action, Kind: api.Query}, Options{},
		func(context.Context, *MethodContext, api.None) (api.None, error) { return api.None{}, nil })
}

func extensionWithMethods(name string, methods ...Method) Extension {
	e := Extension{Name: name, API: func(*Context) []Method { return methods }}
	for _, m := range methods {
		if actionPattern.MatchString(m.Action) {
			e.Catalog.Actions = append(e.Catalog.Actions, m.Action)
		}
	}
	return e
}

func extensionWithReconciler(name string, r Reconciler) Extension {
	if r.Run == nil {
		r.Run = func(context.Context, *Run, string) (string, error) { return Done, nil }
	}
	return Extension{Name: name, Reconcilers: []Reconciler{r}}
}

func TestExtensionRequiresOnlyName(t *testing.T) {
	t.Parallel()
	h, _ := startHost(t, Extension{Name: "bare"})
	if !slices.Contains(h.Names(), "bare") {
		t.Errorf("Names() = %v, want it to include bare", h.Names())
	}
	if !failsRegistration(t, Extension{}) {
		t.Error("an extension without a name was accepted")
	}
}

func TestRegistrationValidatesExtensionNames(t *testing.T) {
	t.Parallel()
	long := "a" + strings.Repeat("b", 63)
	for name, want := range map[string]bool{
		"a": true, long: true, long + "b": false, "Aa": false, "aB": false, "1a": false, "-a": false, "": false, "a-1": true, "a_b": false,
	} {
		if got := !failsRegistration(t, Extension{Name: name}); got != want {
			t.Errorf("name %q accepted: %v, want %v", name, got, want)
		}
	}
}

func TestRegistrationRejectsReservedNames(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"core", "server", "plugins"} {
		if !failsRegistration(t, Extension{Name: name}) {
			t.Errorf("%s was accepted", name)
		}
	}
}

func TestRegistrationRejectsDuplicateNames(t *testing.T) {
	t.Parallel()
	message := registrationError(t, Config{Extensions: []Extension{{Name: "twin"}}, Plugins: []Extension{Plugin("twin", Extension{})}})
	if !strings.Contains(message, "twin") {
		t.Errorf("error = %q, want it to name twin", message)
	}
}

func TestRegistrationRejectsMissingRequirement(t *testing.T) {
	t.Parallel()
	message := registrationError(t, Config{Extensions: []Extension{{Name: "asker", Requires: []string{"missing"}}}})
	if !strings.Contains(message, "asker") || !strings.Contains(message, "missing") {
		t.Errorf("error = %q, want it to name both extensions", message)
	}
}

func TestRequirementMayBeRegisteredLater(t *testing.T) {
	t.Parallel()
	newHost(t, Config{Extensions: []Extension{{Name: "asker", Requires: []string{"later"}}, {Name: "later"}}})
}

func TestEveryMethodIsRoutedAndInOpenAPI(t *testing.T) {
	t.Parallel()
	h, pool := startHost(t, extensionWithMethods("a",
		noopMethod("g1", "m1", "mesh:a:read"), noopMethod("g1", "m2", "mesh:a:read"), noopMethod("g2", "m1", "mesh:a:read")))
	server := startServer(t, h, pool)
	_, document := httpRequest(t, server, "GET", "/api/openapi.json", "", "")
	for _, route := range []string{"/api/mesh/g1/m1", "/api/mesh/g1/m2", "/api/mesh/g2/m1", "/api/mesh/system/selfCheck"} {
		if status, body := httpPost(t, server, route, "secret", "{}"); status != 200 {
			t.Errorf("POST %s = %d %s, want 200", route, status, body)
		}
		if !strings.Contains(document, `"`+route+`"`) {
			t.Errorf("%s is missing from openapi.json", route)
		}
	}
}

func TestAPIHookIsCalledOnce(t *testing.T) {
	t.Parallel()
	calls := 0
	e := widgetsExtension(nil)
	inner := e.API
	e.API = func(c *Context) []Method { calls++; return inner(c) }
	newHost(t, Config{Extensions: []Extension{e}})
	if calls != 1 {
		t.Fatalf("API hook called %d times, want 1", calls)
	}
	h, _ := startHost(t, e)
	for _, widget := range []string{"w1", "w2"} {
		if _, err := h.Invoke(t.Context(), admin, "widgets/poke", []byte(`{"tenant":"t","widget":"`+widget+`"}`)); err != nil {
			t.Fatal(err)
		}
	}
	if calls != 2 {
		t.Fatalf("API hook called %d times, want 2 (once per registration)", calls)
	}
}

func TestRegistrationValidatesActions(t *testing.T) {
	t.Parallel()
	for action, want := range map[string]bool{
		"mesh:acme:poke": true, "mesh:acme": false, "acme:poke": false, "mesh:a:b:c": false, "mesh:acme:*": false,
	} {
		message := registrationError(t, Config{Extensions: []Extension{{Name: "acme", Catalog: Catalog{Actions: []string{action}}}}})
		if (message == "") != want {
			t.Errorf("action %q: %q, want accepted %v", action, message, want)
		}
		if !want && (!strings.Contains(message, action) || !strings.Contains(message, "acme")) {
			t.Errorf("action %q: %q does not name extension and action", action, message)
		}
	}
}

func TestPluginPreservesExtensionFields(t *testing.T) {
	t.Parallel()
	original := Extension{Name: "named", Requires: []string{"x"}, Catalog: Catalog{Actions: []string{"mesh:acme:poke"}}}
	plugin := Plugin("acme", original)
	plugin.plugin, plugin.pluginID = false, ""
	if !reflect.DeepEqual(original, plugin) {
		t.Errorf("Plugin changed %+v to %+v", original, plugin)
	}
}

func TestCatalogMayDeclareUnusedAction(t *testing.T) {
	t.Parallel()
	newHost(t, Config{Extensions: []Extension{{Name: "acme", Catalog: Catalog{Actions: []string{"mesh:acme:read"}}}}})
}

func TestRegistrationReportsAllProblems(t *testing.T) {
	t.Parallel()
	message := registrationError(t, Config{Extensions: []Extension{
		{Name: "Bad"},
		{Name: "asker", Requires: []string{"missing"}},
		{Name: "third", Catalog: Catalog{Actions: []string{"nonsense"}}},
	}})
	for _, want := range []string{"Bad", "missing", "nonsense"} {
		if !strings.Contains(message, want) {
			t.Errorf("%q does not name %s", message, want)
		}
	}
}

func TestRegistrationRejectsForeignMigration(t *testing.T) {
	t.Parallel()
	message := registrationError(t, Config{Extensions: []Extension{{Name: "events", Migrations: []store.Migration{{Name: "rollout/0001_x", SQL: "SELECT 1"}}}}})
	if !strings.Contains(message, "events") || !strings.Contains(message, "rollout/0001_x") {
		t.Errorf("error = %q, want it to name the extension and the migration", message)
	}
}

func TestRegistrationValidatesAllMigrations(t *testing.T) {
	t.Parallel()
	message := registrationError(t, Config{Extensions: []Extension{
		{Name: "a", Migrations: []store.Migration{{Name: "a/0002_x", SQL: "SELECT 1"}, {Name: "a/0001_y", SQL: "SELECT 1"}}},
		{Name: "b", Migrations: []store.Migration{{Name: "b/1_x", SQL: "SELECT 1"}}},
	}})
	if !strings.Contains(message, "a/0001_y") || !strings.Contains(message, "b/1_x") {
		t.Errorf("error = %q, want it to name a/0001_y and b/1_x", message)
	}
}

func TestRegistrationRejectsDuplicateRoutes(t *testing.T) {
	t.Parallel()
	m := noopMethod("group", "method", "mesh:a:read")
	message := registrationError(t, Config{Extensions: []Extension{extensionWithMethods("first", m), extensionWithMethods("second", m)}})
	for _, want := range []string{"first", "second", "group/method"} {
		if !strings.Contains(message, want) {
			t.Errorf("%q does not name %s", message, want)
		}
	}
}

func TestRegistrationValidatesGroupAndMethodNames(t *testing.T) {
	t.Parallel()
	long := "A" + strings.Repeat("b", 63)
	cases := map[string]bool{long: true, long + "b": false, "1a": false, "a.b": false, "a_b-C": true}
	for _, reserved := range []string{"then", "catch", "finally", "toJSON", "constructor", "prototype", "__proto__", "plugins"} {
		cases[reserved] = false
	}
	for name, want := range cases {
		for _, m := range []Method{noopMethod(name, "m", "mesh:a:read"), noopMethod("g", name, "mesh:a:read")} {
			if got := !failsRegistration(t, extensionWithMethods("a", m)); got != want {
				t.Errorf("%s/%s accepted: %v, want %v", m.Group, m.Name, got, want)
			}
		}
	}
}

func TestPluginActionsMustUsePluginID(t *testing.T) {
	t.Parallel()
	for action, want := range map[string]bool{"mesh:acme:poke": true, "mesh:modules:push": false, "mesh:other:poke": false} {
		declared := Plugin("acme", Extension{Catalog: Catalog{Actions: []string{action}}})
		if got := registrationError(t, Config{Plugins: []Extension{declared}}) == ""; got != want {
			t.Errorf("a plugin's catalog with %s accepted: %v, want %v", action, got, want)
		}
		used := Plugin("acme", Extension{API: func(*Context) []Method { return []Method{noopMethod("g", "m", action)} }})
		if got := registrationError(t, Config{Plugins: []Extension{used}}) == ""; got != want {
			t.Errorf("a plugin's method with %s accepted: %v, want %v", action, got, want)
		}
	}
}

func TestInitializeChecksActionsBeforeUsingDatabase(t *testing.T) {
	t.Parallel()
	m := noopMethod("g", "m", "mesh:b:read")
	for name, config := range map[string]Config{
		"action not in any catalog": {Extensions: []Extension{{Name: "a", API: func(*Context) []Method { return []Method{m} }}}},
		"action differs from method table": {Extensions: []Extension{extensionWithMethods("b", m)},
			Table: map[string]string{"g/m": "mesh:b:write"}},
	} {
		// Store is nil, so any database access would panic.
		err := newHost(t, config).Initialize(t.Context())
		if err == nil || !strings.Contains(err.Error(), "g/m") {
			t.Errorf("%s: %v, want an error naming the method", name, err)
		}
	}
}

func TestPluginRequiresID(t *testing.T) {
	t.Parallel()
	if registrationError(t, Config{Plugins: []Extension{Plugin("", Extension{Name: "acme"})}}) == "" {
		t.Error("a plugin without an id was accepted")
	}
	if registrationError(t, Config{Plugins: []Extension{{Name: "acme"}}}) == "" {
		t.Error("a plain extension was accepted in Config.Plugins")
	}
}

func TestPluginNameDefaultsToID(t *testing.T) {
	t.Parallel()
	h := newHost(t, Config{Plugins: []Extension{
		Plugin("acme", Extension{}),
		Plugin("other", Extension{Name: "given", Migrations: []store.Migration{{Name: "given/0001_x", SQL: "SELECT 1"}}}),
	}})
	if !slices.Equal(h.Names()[1:], []string{"acme", "given"}) {
		t.Errorf("Names() = %v, want [server acme given]", h.Names())
	}
}

func TestRegistrationValidatesReconcilers(t *testing.T) {
	t.Parallel()
	long := "a" + strings.Repeat("b", 63)
	for name, want := range map[string]bool{
		"acme.widgets": true, long: true, long + "b": false, "Acme": false, ".acme": false, "a_b": true,
		"command-sweeper": false, "outbox-dispatch": false, "event-subscribers": false,
	} {
		if got := !failsRegistration(t, extensionWithReconciler("a", Reconciler{Name: name, ShardBy: ShardNone})); got != want {
			t.Errorf("reconciler %q accepted: %v, want %v", name, got, want)
		}
	}
	periodic := func(every time.Duration) []Periodic { return []Periodic{{Key: "all", Every: every}} }
	for name, c := range map[string]struct {
		r    Reconciler
		want bool
	}{
		"shardBy pool":          {Reconciler{Name: "r", ShardBy: ShardPool}, true},
		"shardBy unknown":       {Reconciler{Name: "r", ShardBy: "tenant"}, false},
		"shardBy empty":         {Reconciler{Name: "r"}, true},
		"role scheduler":        {Reconciler{Name: "r", ShardBy: ShardPool, Role: RoleScheduler}, true},
		"role unknown":          {Reconciler{Name: "r", ShardBy: ShardPool, Role: "boss"}, false},
		"every second":          {Reconciler{Name: "r", ShardBy: ShardNone, Periodic: periodic(time.Second)}, true},
		"every 999 ms":          {Reconciler{Name: "r", ShardBy: ShardNone, Periodic: periodic(999 * time.Millisecond)}, false},
		"an empty periodic key": {Reconciler{Name: "r", ShardBy: ShardNone, Periodic: []Periodic{{Every: time.Hour}}}, false},
	} {
		if got := !failsRegistration(t, extensionWithReconciler("a", c.r)); got != c.want {
			t.Errorf("%s accepted: %v, want %v", name, got, c.want)
		}
	}
	r := Reconciler{Name: "same", ShardBy: ShardNone}
	message := registrationError(t, Config{Extensions: []Extension{extensionWithReconciler("first", r), extensionWithReconciler("second", r)}})
	if !strings.Contains(message, "first") || !strings.Contains(message, "second") {
		t.Errorf("duplicate reconciler: error = %q, want it to name both extensions", message)
	}
}

// SQL must read the time with mesh_now(), which tests can control, instead of now(). The check ignores SQL
// comments.
func TestCoreSQLUsesMeshNow(t *testing.T) {
	t.Parallel()
	wall := regexp.MustCompile(`(?i)\b(now\(|current_timestamp|clock_timestamp\(|localtimestamp|transaction_timestamp\()`)
	comment := regexp.MustCompile(`--[^\n]*`)
	var files []string
	for _, pattern := range []string{"migrations/*.sql", "../../internal/work/migrations/*.sql", "../../internal/work/sql/*.sql"} {
		found, err := filepath.Glob(pattern)
		if err != nil || len(found) == 0 {
			t.Fatalf("%s: %v, %v", pattern, found, err)
		}
		files = append(files, found...)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, hit := range wall.FindAllString(comment.ReplaceAllString(string(text), ""), -1) {
			t.Errorf("%s uses %s", file, hit)
		}
	}
}

func TestRegistrationValidatesCommandKinds(t *testing.T) {
	t.Parallel()
	with := func(name string, change func(*command.Kind)) Extension {
		kind := command.Logs
		change(&kind)
		return Extension{Name: name, CommandKinds: []command.Kind{kind}}
	}
	same := func(*command.Kind) {}
	text := registrationError(t, Config{Extensions: []Extension{with("one", same), with("two", same)}})
	if !strings.Contains(text, "one and two both register the command kind resource.logs") {
		t.Errorf("error = %q, want a duplicate command kind error", text)
	}
	for name, change := range map[string]func(*command.Kind){
		"timeout": func(k *command.Kind) { k.Timeout = 0 },
		"payload": func(k *command.Kind) { k.Payload = nil },
	} {
		if text := registrationError(t, Config{Extensions: []Extension{with("one", change)}}); !strings.Contains(text, name) {
			t.Errorf("missing %s: error = %q, want it to name the field", name, text)
		}
	}
}

func TestRegistrationValidatesCommandLane(t *testing.T) {
	t.Parallel()
	for _, lane := range []string{"control", "provision", "bulk", "express", ""} {
		kind := command.Logs
		kind.Lane = lane
		text := registrationError(t, Config{Extensions: []Extension{{Name: "one", CommandKinds: []command.Kind{kind}}}})
		if known := slices.Contains(command.Lanes, lane); known != (text == "") || (!known && !strings.Contains(text, "control, provision, bulk")) {
			t.Errorf("lane %q: error = %q, want only unknown lanes rejected, with a list of valid ones", lane, text)
		}
	}
}

func TestRegistrationValidatesCommandRoles(t *testing.T) {
	t.Parallel()
	kind := command.Logs
	kind.Roles = []string{command.RoleNode, "printer"}
	text := registrationError(t, Config{Extensions: []Extension{{Name: "one", CommandKinds: []command.Kind{kind}}}})
	if want := `role "printer" must be one of node`; !strings.Contains(text, want) {
		t.Errorf("error = %q, want %q", text, want)
	}
}
