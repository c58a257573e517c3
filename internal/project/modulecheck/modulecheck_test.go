package modulecheck

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func mustParse(t *testing.T, text []byte) *schema.Module {
	t.Helper()
	module, err := schema.ParseModule("module.json", text)
	if err != nil {
		t.Fatal(err)
	}
	return module
}

func describe(found Findings) (text string) {
	for _, e := range found.Errors {
		text += "error " + e.Path + ": " + e.Message + "\n"
	}
	for _, e := range found.Warnings {
		text += "warning " + e.Path + ": " + e.Message + "\n"
	}
	return strings.ReplaceAll(text, "resources[0].", "")
}

func TestCheckContainer(t *testing.T) {
	t.Parallel()
	// Each container has one mistake, or none if want is "".
	for _, c := range []struct{ fields, want string }{
		{`"limits": {"memory": 512}`, "error limits.memory: no container starts with 512 bytes: the unit is bytes; for 512 MiB, write 536870912"},
		{`"limits": {"memory": 4194304}`, "warning limits.memory: Docker refuses"},
		{`"limits": {"memory": 6291456}, "shm-size": 65536`, ""},
		{`"shm-size": 256`, "warning shm-size: the unit is bytes; for 256 MiB, write 268435456"},
		{`"mounts": [{"volume": "a", "target": "/data"}, {"volume": "b", "target": "/data"}]`, "error mounts[1].target"},
		{`"mounts": [{"volume": "a", "target": "/data"}], "tmpfs": ["/data"]`, "warning tmpfs[0]"},
		{`"tmpfs": ["/tmp:ro,size=lots"]`, `error tmpfs[0]: "lots" is not a size`},
		{`"tmpfs": ["/a:size=64M,mode=1777", "/b:size=10%", "/c:size=${s}"]`, ""},
		{`"stop-signal": "SIGTERMM"`, `error stop-signal: "SIGTERMM" is not a signal; did you mean "SIGTERM"?`},
		{`"stop-signal": "0"`, "error stop-signal"},
		{`"stop-signal": "QUIT"`, ""},
		{`"stop-signal": "SIGRTMIN+3"`, ""},
		{`"stop-signal": "9"`, ""},
		{`"capabilities": ["NET_ADMINN"]`, `error capabilities[0]: "NET_ADMINN" is not a Linux capability; did you mean "NET_ADMIN"?`},
		{`"capabilities": ["CAP_BPF"], "drop-capabilities": ["ALL", "EVERYTHING"]`, `error drop-capabilities[1]: "EVERYTHING" is not a Linux capability, such as`},
		{`"ulimits": {"nofiles": {"soft": 1, "hard": 1}, "core": {"soft": 0, "hard": 0}}`, `error ulimits.nofiles: "nofiles" is not a limit; did you mean "nofile"?`},
		{`"command": ["npm run start"]`, "warning command[0]: no shell splits"},
		{`"entrypoint": ["npm run"]`, "warning entrypoint[0]: no shell splits"},
		{`"entrypoint": ["sh", "-c"], "command": ["npm run start"]`, ""},
		{`"health": {"exec": ["CMD-SHELL", "pg_isready"]}`, `error health.exec[0]: CMD-SHELL is a keyword of Docker's health checks, not a program; write ["sh", "-c", …]`},
		{`"health": {"exec": ["CMD", "pg_isready"]}`, "error health.exec[0]"},
		{`"health": {"exec": ["pg_isready -q"]}`, "warning health.exec[0]"},
		{`"ports": [{"container": 80, "address": "localhost"}]`, "error ports[0].address"},
		{`"ports": [{"container": 80, "address": "${node.address}"}], "dns": ["::1", "${s}"]`, ""},
		{`"dns": ["dns.example.org"]`, "error dns[0]"},
		{`"networks": ["none"], "routes": [{"host": "a.test", "port": 80}]`, "error routes[0]: the ingress cannot reach"},
		{`"networks": ["none"], "routes": [{"host": "a.test", "redirect": "https://b.test"}]`, ""},
		{`"networks": ["host", "backend"]`, "error networks[0]"},
		{`"aliases": ["api"]`, "warning aliases"},
		{`"aliases": ["api"], "networks": ["bridge", "backend"]`, ""},
		{`"routes": [{"host": "a.test", "redirect": "https://a.test"}]`, "error routes[0].redirect"},
		{`"routes": [{"host": "${s}", "path": "/a", "redirect": "https://${s}:443/"}]`, "error routes[0].redirect"},
		{`"routes": [{"host": "a.test", "path": "/a", "strip-path": true, "redirect": "http://A.test/a"}]`, "error routes[0].redirect"},
		{`"routes": [{"host": "a.test", "redirect": "https://a.test/app"}]`, "warning routes[0].redirect"},
		{`"routes": [{"host": "a.test", "redirect": "https://a.test/app"}, {"host": "a.test", "path": "/app", "port": 80}]`, ""},
		{`"routes": [{"host": "a.test", "path": "/old", "strip-path": true, "redirect": "https://a.test"}]`, ""},
		{`"routes": [{"host": "a.test", "redirect": "https://a.test:8443"}, {"host": "b.test", "redirect": "${s}"}]`, ""},
	} {
		text := []byte(`{"name": "m", "settings": {"s": {"type": "string"}}, "artifacts": {"a": {"kind": "upstream", "reference": "a:1"}},
			"resources": [{"id": "c", "type": "container", "artifact": "a", ` + c.fields + `}]}`)
		got := describe(Check("module.json", text, mustParse(t, text)))
		if !strings.HasPrefix(got, c.want) || strings.Count(got, "\n") != min(len(c.want), 1) {
			t.Errorf("%s: findings = %q, want only %q", c.fields, got, c.want)
		}
	}
}

func TestFindingsHaveTheirLineAndColumn(t *testing.T) {
	t.Parallel()
	text := []byte(`{"name": "m", "artifacts": {"a": {"kind": "upstream", "reference": "a:1"}}, "resources": [
{"id": "a", "type": "container", "artifact": "a", "routes": [{"host": "a.test",
  "redirect": "https://b.test"}]},
{"id": "b", "type": "container", "artifact": "a", "routes": [{"host": "b.test",
  "redirect"  :  "https://a.test"}],
  "user": "é", "dns": ["::1", "x"],
  "ulimits": {"x": {"soft": 1, "hard": 1}}},
{"id": "s", "type": "service", "exec": "/bin/s",
  "stop-signal": "TERN"}]}`)
	found := Check("module.json", text, mustParse(t, text))
	var got []string
	for _, e := range append(found.Errors, found.Warnings...) {
		position, _, _ := strings.Cut(e.Error(), ": ")
		got = append(got, strings.TrimPrefix(position, "module.json:"))
	}
	if want := "3:15 5:18 6:31 7:20 9:18"; strings.Join(got, " ") != want || len(found.Warnings) != 1 {
		t.Errorf("positions = %q with %d warnings, want %q with 1", got, len(found.Warnings), want)
	}
}

func TestShippedModulesHaveNoFindings(t *testing.T) {
	t.Parallel()
	files, _ := filepath.Glob("../../../*/*/module.json")
	if len(files) == 0 {
		t.Fatal("found no module.json")
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if got := describe(Check(file, text, mustParse(t, text))); got != "" {
			t.Errorf("%s:\n%s", file, got)
		}
	}
}
