package main

import (
	"cmp"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// sealedEnv has the form of a SOPS file, which is all that the controller reads.
const sealedEnv = "KEY=ENC[AES256_GCM,data:AA==,type:str]\nURL=ENC[AES256_GCM,data:AQ==,type:str]\nsops_mac=ENC[]\n"

const secretValue = "canary-of-a-sops-file"

func newPublicKey(t testing.TB) string {
	public, _, _ := ed25519.GenerateKey(nil)
	der, err := x509.MarshalPKIXPublicKey(public)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))
}

// managedField is a field of mesh.json with one entry, as it is exported.
type managedField struct{ name, entry, action string }

func managedFields(t testing.TB) []managedField {
	return []managedField{
		{"config", `{"module": "shop", "plain": {"THEME": "dark"}, "files": ["a.env"]}`, "mesh:config:write"},
		{"secrets", `{"module": "shop", "name": "licence", "from": "a.env#KEY"}`, "mesh:secrets:give"},
		{"passwords", `{"target": "shop", "user": "team", "from": "a.env#KEY"}`, "mesh:routes:protect"},
		{"paths", `{"module": "shop", "container": "run", "path": "/app/uploads", "keep": true}`, "mesh:volumes:write"},
		{"grants", `{"module": "shop", "grant": "privileged"}`, "mesh:grants:write"},
		{"trust", fmt.Sprintf(`{"prefix": "images.example/team", "keys": [%q]}`, newPublicKey(t)), "mesh:registries:trust"},
		{"mirrors", `{"host": "images.example", "mirror": "cache.example/images"}`, "mesh:registries:mirror"},
		{"webhooks", `{"name": "chat", "format": "slack", "types": ["gpu.*"], "url-from": "a.env#URL"}`, "mesh:events:webhooks"},
		{"ssh-access", `"n1"`, "mesh:ssh:configure"},
		{"roles", `{"name": "auditor", "actions": ["mesh:audit:read"]}`, "mesh:iam:write"},
		{"operators", `{"name": "bo", "roles": [{"role": "viewer", "on": "module/shop"}]}`, "mesh:iam:write"},
		{"groups", `{"group": "staff", "role": "viewer"}`, "mesh:iam:write"},
		{"backup", `{"exclude": ["cache-*"]}`, "mesh:backups:configure"},
	}
}

func documentOf(fields ...managedField) string {
	text := `{"schema": 1`
	for _, f := range fields {
		if f.name == "backup" {
			text += `, "backup": ` + cmp.Or(f.entry, "{}")
		} else {
			text += fmt.Sprintf(", %q: [%s]", f.name, f.entry)
		}
	}
	return text + "}"
}

func newMeshWithShop(t *testing.T) *mesh {
	m := newMesh(t)
	m.Join("n1")
	m.Source("shop", "1")
	m.Hold(builtResult("blog", "1", nil), builtResult("shop", "1", func(m *schema.Manifest) {
		m.OwnSecrets = map[string]schema.OwnSecret{"licence": {Given: true, Shared: true}}
	}))
	return m
}

// newReceiverURL returns a webhook's URL, whose path is secret.
func newReceiverURL(t testing.TB) string {
	receiver := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(receiver.Close)
	return receiver.URL + "/" + secretValue
}

// applyWithValues applies a document as a client that has decrypted a.env.
func (m *mesh) applyWithValues(caller, document, encrypted string) (api.StateOut, error) {
	m.t.Helper()
	var client api.Caller = m.Mesh
	if caller != "" {
		client = m.As(caller)
	}
	in := api.StateIn{File: "mesh.json", Document: []byte(document), Encrypted: map[string][]byte{"a.env": []byte(encrypted)}}
	plan, err := api.StatePlan.Do(m.t.Context(), client, in)
	if err != nil {
		m.t.Fatalf("plan %s: %v", document, err)
	}
	values := map[string]string{"a.env#KEY": secretValue, "a.env#URL": newReceiverURL(m.t)}
	return api.StateApply.Do(m.t.Context(), client, api.StateApplyIn{StateIn: in, Hash: plan.Hash, Values: values})
}

func (o *operator) mustRun(commands ...string) (last result) {
	o.t.Helper()
	for _, command := range commands {
		last = o.run(strings.Fields(command)...).wantExit(exitDone)
	}
	return last
}

func TestManagedListsNeedThePermissionsOfTheirCommands(t *testing.T) {
	m := newMeshWithShop(t)
	const base = "role put applier mesh:*:read mesh:state:apply "
	m.mustRun(base)
	ci := m.addOperator("ci", "--role", "applier")
	for _, field := range managedFields(t) {
		before := m.mustRun(base, "export").stdout
		document := documentOf(field, managedField{name: "nodes", entry: `{"name": "n1", "labels": {"last": "` + field.name + `"}}`})
		if _, err := m.applyWithValues("ci", document, sealedEnv); !api.HasCode(err, api.CodeForbidden) {
			t.Errorf("%s without %s: error = %v, want forbidden", field.name, field.action, err)
		}
		m.mustRun("export").wantStdout(before)
		m.mustRun(base + field.action)
		if _, err := m.applyWithValues("ci", document, sealedEnv); err != nil {
			t.Errorf("%s with %s: %v", field.name, field.action, err)
		}
		m.mustRun("export").wantStdout(field.entry)
	}
	m.mustRun("audit ls").wantStdout("backups/setPolicy")
	m.mustRun("audit verify")

	asCI := &mesh{m.Mesh, ci}
	m.mustRun(base+"mesh:iam:write", "operator grant ci maintainer --on module/blog")
	for _, field := range []managedField{
		{name: "operators", entry: `{"name": "ci", "roles": [{"role": "admin"}]}`},
		{name: "roles", entry: `{"name": "applier", "actions": ["mesh:*:*"]}`},
		{name: "groups", entry: `{"group": "staff", "role": "admin"}`},
		{name: "config", entry: `{"module": "shop", "plain": {"A": "b"}}`},
		{name: "trust"},
	} {
		asCI.applyDocument(documentOf(field), "--prune").wantExit(exitFailed).wantStderr("ci lacks permission")
	}
	asCI.applyDocument(`{"schema": 1, "config": [{"module": "blog", "plain": {"A": "b"}}]}`).wantExit(exitDone)

	m.mustRun("role put applier mesh:state:read")
	shown := ci.mustRun("export").wantStderr("config entries are left out", "mesh:iam:read").stdout
	shown += asCI.applyDocument(`{"schema": 1, "roles": [{"name": "auditor", "actions": ["mesh:*:read"]}]}`, "--dry-run", "--prune").wantExit(exitDone).stdout
	if found := regexp.MustCompile(`dark|mesh:audit|applier|chat`).FindString(shown); found != "" {
		t.Errorf("an operator with only mesh:state:read sees %q:\n%s", found, shown)
	}
	asCI.applyDocument(`{"schema": 1, "config": [{"module": "shop", "plain": {"THEME": "dark"}}]}`, "--dry-run").wantStderr("lacks permission mesh:config:read")
}

func TestPruneRemovesOnlyManagedEntries(t *testing.T) {
	m := newMeshWithShop(t)
	fields := managedFields(t)
	if _, err := m.applyWithValues("", documentOf(fields...), sealedEnv); err != nil {
		t.Fatal(err)
	}
	full := m.mustRun("role put manual mesh:nodes:read", "config set shop MANUAL=1", "export").stdout
	m.applyDocument(`{"schema": 1}`, "--prune").wantExit(exitDone).wantStdout("the mesh matches")
	for i := range fields[:len(fields)-1] {
		fields[i].entry = ""
	}
	m.applyDocument(documentOf(fields...)).wantExit(exitDone).wantStdout("12 to remove (only with --prune)")
	m.mustRun("export").wantStdout(full)
	m.applyDocument(documentOf(fields...), "--prune").wantExit(exitDone).
		wantStdout("12 removed", "manual  not pruned", "shop/MANUAL  not pruned", "/app/uploads  not pruned", "shop/licence  not pruned")
	m.applyDocument(documentOf(fields...), "--prune").wantStdout("the mesh matches")
	m.applyDocument(`{"schema": 1, "paths": [{"module": "shop", "container": "run", "path": "/app/uploads", "keep": false}]}`).
		wantStdout("not applied: the path is kept")

	// An apply without changes takes an entry over too.
	m.applyDocument(`{"schema": 1, "roles": [{"name": "manual", "actions": ["mesh:nodes:read"]}]}`).wantExit(exitDone).wantStdout("the mesh matches")
	m.applyDocument(`{"schema": 1, "roles": []}`, "--prune").wantStdout("1 removed")
}

func TestPruneKeepsTheCallerAndTheLastAdministrator(t *testing.T) {
	m := newMesh(t)
	root := &mesh{m.Mesh, m.addOperator("root", "--role", "admin")}
	ci := &mesh{m.Mesh, m.addOperator("ci", "--role", "admin", "--days", "1")}
	root.mustRun("operator rm anna -y")
	root.wantRoundTrip(`"name": "root"`, `"name": "ci"`)
	const replaced = `{"schema": 1, "operators": [{"name": "tokenless", "roles": [{"role": "admin"}]}]}`
	ci.applyDocument(replaced, "--prune").wantExit(exitFailed).wantStderr("operator root: at least one administrator")
	root.applyDocument(replaced, "--prune").wantExit(exitDone).wantStdout("root  not pruned", "1 removed", "mesh operator token tokenless")
}

func TestExportHasEmptyListsAndNamesOfSecrets(t *testing.T) {
	m := newMeshWithShop(t)
	empty := m.wantRoundTrip()
	m.mustRun("quota set acme cpu=4000")
	m.applyDocument(empty, "--dry-run", "--prune", "--exit-code").wantExit(exitDone).wantStdout("= quota", "not pruned: no applied file has stated it")

	reconciletest.Do(m.Mesh, api.RegistryTrust, api.RegistryTrustIn{Prefix: "images.example", Key: newPublicKey(t)})
	reconciletest.Do(m.Mesh, api.RouteProtect, api.RouteProtectIn{Target: "shop", User: "team", Password: secretValue})
	m.mustRun("role put auditor mesh:audit:read", "webhook add "+newReceiverURL(t), "config set shop KEY="+secretValue)
	exported := m.wantRoundTrip("PUBLIC KEY", "auditor", `"format": "standard"`, `"secret": ["KEY"]`, `"user": "team"`)
	if strings.Contains(exported, secretValue) {
		t.Errorf("the export has a secret:\n%s", exported)
	}
	m.mustRun("config unset shop KEY")
	m.applyDocument(exported, "--dry-run", "--exit-code").wantExit(exitBehind).wantStdout("shop/KEY  not applied")
	m.mustRun("route unprotect shop -y")
	m.applyDocument(exported).wantExit(exitBlocked).wantStderr("the password of shop cannot be set")
	m.applyDocument(`{"schema": 1, "config": [{"module": "typo", "plain": {"A": "b"}}]}`).wantExit(exitBlocked).wantStderr("there is no module typo")
	m.applyDocument(`{"schema": 1, "paths": [{"module": "shop", "container": "run", "path": "/app/", "keep": true}]}`).wantExit(exitUsage).wantStderr("spelling")
}

func TestApplySetsTheBackupPolicyOnceThereIsATarget(t *testing.T) {
	m := newMesh(t)
	const policy = `"backup": {"schedule": "0 3 29 2 *", "keep-last": 2, "keep-hours": 6, "keep-daily": 5, "pause-seconds": {"shop": 0}}`
	m.applyDocument(`{"schema": 1, ` + policy + `}`).wantExit(exitDone).wantStdout("not applied: the mesh has no backup target")
	_, err := m.Pool.Exec(t.Context(), `INSERT INTO mesh.backup_settings (location, recipient, node, policy) VALUES ($1, '', '', '{"keep": {"last": 3}}')`, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	m.applyDocument(`{"schema": 1, ` + policy + `}`).wantExit(exitDone)
	m.applyDocument(`{"schema": 1, "backup": {}}`, "--prune").wantStdout("the mesh matches")
	m.wantRoundTrip(policy)
}

func TestApplyNeedsOnlyTheValuesThatChanged(t *testing.T) {
	m := newMeshWithShop(t)
	document := documentOf(managedFields(t)...)
	apply := func(encrypted string, changes int, needed ...string) {
		t.Helper()
		out, err := m.applyWithValues("", document, encrypted)
		if err != nil {
			t.Fatal(err)
		}
		if len(out.Changes) != changes || !slices.Equal(out.Needed, needed) {
			t.Errorf("changes = %+v, needed = %q; want %d changes and %q", out.Changes, out.Needed, changes, needed)
		}
	}
	in := api.StateIn{Document: []byte(document), Encrypted: map[string][]byte{"a.env": []byte(sealedEnv)}}
	_, err := api.StateApply.Do(t.Context(), m, api.StateApplyIn{StateIn: in, Hash: reconciletest.Do(m.Mesh, api.StatePlan, in).Hash})
	if !api.HasCode(err, api.CodeInvalidInput) {
		t.Errorf("apply without values: error = %v, want invalid input", err)
	}
	apply(sealedEnv, 15, "a.env#KEY", "a.env#URL")
	apply(sealedEnv, 0)
	m.mustRun("config set shop KEY=by-hand")
	apply(sealedEnv, 1, "a.env#KEY")
	m.mustRun("config get shop KEY").wantStdout(secretValue)
	apply(strings.Replace(sealedEnv, "AQ==", "Ag==", 1), 2, "a.env#URL")
}

func TestCommandsWarnOfReversals(t *testing.T) {
	m := newMeshForExport(t)
	m.mustRun("config set web THEME=dark --plain", "repo state "+repository)
	document := m.mustRun("export").stdout
	m.recordMeshFile(repository, hex40("1"), document, "")
	m.mustRun("apply --behind -y")
	const warning = "the next mesh apply reverts this change of "
	pin := reconciletest.Do(m.Mesh, api.ModuleList, api.None{}).Modules[2].Digest
	m.mustRun("assign web --node n1 --at " + pin).wantStderr(warning + "assignment web@n1")
	m.mustRun("module suspend motd").wantStderr(warning + "suspension motd")
	m.addOperator("bo", "--role", "maintainer", "--on", "module/web").mustRun("config set web THEME=light").wantStderr(warning + "config web/THEME")
	if visible, err := api.StateDifferences.Do(t.Context(), m.As("bo"), api.None{}); len(visible.Changes) != 2 {
		t.Errorf("differences for web's maintainer = %+v, %v; want the two of web", visible.Changes, err)
	}
	if r := m.mustRun("config set web UNSTATED=1"); strings.Contains(r.stderr, warning) {
		t.Errorf("a variable that the file does not state causes a warning: %s", r.stderr)
	}

	m.recordMeshFile(repository, hex40("2"), strings.Replace(document, `"rack": "a"`, `"rack": "b"`, 1), "")
	var got []string
	for _, change := range decodeOutput[api.StateOut](m.mustRun("apply --behind --dry-run -o json")).Changes {
		got = append(got, fmt.Sprint(change.Name, " ", change.Reverts))
	}
	if want := []string{"web@n1 true", "motd true", "web/THEME true", "n1 false"}; !slices.Equal(got, want) {
		t.Errorf("changes and whether they revert = %q, want %q", got, want)
	}
	m.mustRun("apply --behind -y").wantStdout("builds resumed  [reverts a change made outside the file]")
}

func TestStatedCommandsExist(t *testing.T) {
	root := rootCommand(&cli.App{})
	for _, name := range cli.StatedCommands {
		if command, _, _ := root.Find(strings.Fields(name)); command.CommandPath() != "mesh "+name {
			t.Errorf("there is no command %q", name)
		}
	}
}

func TestModuleCheckReadsMeshJSON(t *testing.T) {
	repo := testenv.Git(t)
	repo.Write("banner/module.json", `{"name": "banner", "settings": {"text": {"type": "string", "default": "hello"}},
		"resources": [{"id": "f", "type": "file", "path": "/etc/banner.conf", "content": "${text}"}]}`)
	repo.Write("open.env", "KEY=value\n")
	for name, c := range map[string]struct {
		field, want string
		code        int
	}{
		"valid":                 {`"assignments": [{"module": "banner", "node": "n1", "settings": {"text": "open"}}]`, "mesh.json is valid", exitDone},
		"another repository":    {`"placements": [{"module": "blog", "replicas": 1}]`, "no valid module blog", exitDone},
		"unknown setting":       {`"assignments": [{"module": "banner", "node": "n1", "settings": {"txet": "open"}}]`, "assignments[0]: module banner", exitFailed},
		"unknown field":         {"\n" + `"role": []`, "mesh.json:2:1", exitFailed},
		"unencrypted file":      {`"config": [{"module": "banner", "files": ["open.env"]}]`, "open.env: not encrypted", exitFailed},
		"file outside":          {`"config": [{"module": "banner", "files": ["../a.env"]}]`, "below the directory", exitFailed},
		"value for a reference": {`"passwords": [{"target": "banner", "user": "a", "from": "text"}]`, "must be FILE#KEY", exitFailed},
		"duplicate":             {`"mirrors": [{"host": "a", "mirror": "b"}, {"host": "a", "mirror": "c"}]`, "duplicates mirrors[0]", exitFailed},
		"partial backup policy": {`"backup": {"keep-daily": 3}`, `needs "keep-last"`, exitFailed},
	} {
		t.Run(name, func(t *testing.T) {
			repo.Write("mesh.json", `{"schema": 1, `+c.field+`}`)
			r := (&operator{t: t}).run("module", "check", filepath.Join(repo.Dir, "mesh.json")).wantExit(c.code)
			r.wantContains("the output", r.stdout+r.stderr, []string{c.want})
		})
	}
}
