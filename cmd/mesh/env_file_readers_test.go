package main

import (
	"maps"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// envFileReaders runs commands in a Compose project in the working directory.
type envFileReaders struct{ *operator }

func (r envFileReaders) write(name, text string) {
	r.t.Helper()
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		r.t.Fatal(err)
	}
}

func (r envFileReaders) writeEncrypted(name, text string) {
	r.t.Helper()
	r.write(name, text)
	if out, err := exec.Command("sops", "--encrypt", "--in-place", name).CombinedOutput(); err != nil {
		r.t.Fatalf("sops: %v: %s", err, out)
	}
}

// startProject moves to a new directory, whose service has the further Compose keys.
func (r envFileReaders) startProject(keys string) {
	r.t.Chdir(r.t.TempDir())
	r.write("compose.yaml", "services: {web: {image: 'tiny:1', "+keys+"}}")
}

func (r envFileReaders) config(module string) map[string]string {
	values := map[string]string{}
	for line := range strings.Lines(r.mustRun("config ls " + module).stdout) {
		if name := strings.Fields(line)[0]; name != "NAME" {
			values[name] = strings.TrimSuffix(r.mustRun("config get "+module+" "+name).stdout, "\n")
		}
	}
	return values
}

// wantMessage runs a command that must print the words, and no value.
func (r envFileReaders) wantMessage(command string, succeeds bool, words ...string) {
	r.t.Helper()
	out := r.run(strings.Fields(command)...)
	text := out.stdout + out.stderr
	if (out.code == exitDone) != succeeds || strings.Contains(text, "two words") || strings.Contains(text, "ENC[") {
		r.t.Errorf("%s: exit code %d, output %s; want success = %t, and no value", command, out.code, text, succeeds)
	}
	for _, word := range words {
		if !strings.Contains(text, word) {
			r.t.Errorf("%s printed %s, want %q", command, text, word)
		}
	}
}

// TestLongEncryptedEnvFileGivesTheValuesOfTheClearOne covers config import, apply and the check of mesh.json.
func TestLongCommandsThatReadEnvFilesNeverUseCiphertext(t *testing.T) {
	testenv.RequireSOPS(t)
	testenv.UseNewAgeKey(t)
	p := newSnapshotPipeline(t)

	t.Run("launch --env-file", func(t *testing.T) {
		r := envFileReaders{p.as(t)}
		for module, file := range map[string]string{"clear": "clear.env", "lines": "app.env", "whole": ".env.production"} {
			r.startProject("env_file: .env")
			r.write("clear.env", workingEnv)
			r.writeEncrypted("app.env", workingEnv)
			r.writeEncrypted(".env.production", workingEnv)
			r.mustRun("launch -y --name " + module + " --env-file " + file)
			if got := r.config(module); !maps.Equal(got, workingValues) {
				t.Errorf("config from %s = %q, want %q", file, got, workingValues)
			}
		}
	})

	// SOPS refuses a line without "=" in a .env, and takes any other for a variable. It encrypts other names as one value.
	t.Run("a value of several lines", func(t *testing.T) {
		r := envFileReaders{p.as(t)}
		r.startProject("")
		const pem = "-----BEGIN KEY-----\r\nzzzz\n\nyy==\n-----END KEY-----"
		r.write("clear.env", `PEM="`+pem+"\"\n")
		r.writeEncrypted(".env.production", `PEM="`+pem+"\"\n")
		r.writeEncrypted("split.env", "PEM=\"zzzz\nyy==\"\n")
		r.mustRun("config import clear clear.env", "config import whole .env.production")
		if got, want := r.config("whole")["PEM"], r.config("clear")["PEM"]; got != want || !strings.Contains(got, "zzzz\n\nyy==") {
			t.Errorf("PEM = %q, want %q with its lines", got, want)
		}
		r.wantMessage("config import lines split.env", false, `"yy"`)
		r.wantMessage("launch -y --name split --env-file split.env", false, `"yy"`)
		r.write("mesh.json", `{"schema": 1, "config": [{"module": "lines", "files": ["split.env"]}], "env-files": [{"file": "split.env", "format": "compose"}]}`)
		r.wantMessage("apply -y -f mesh.json", false, `"yy"`)
		r.write("mesh.json", `{"schema": 1, "config": [{"module": "lines", "files": ["split.env"]}]}`)
		r.wantMessage("module check mesh.json", false, `"yy"`, `"raw"`)
	})

	for name, c := range map[string]struct{ keys, file string }{
		"the project's .env": {"environment: {A: $DOUBLE}", ".env"},
		"an env_file":        {"env_file: app.env", "app.env"},
		".env.production":    {"env_file: .env.production", ".env.production"},
	} {
		t.Run(name+" is not decrypted unasked", func(t *testing.T) {
			r := envFileReaders{p.as(t)}
			r.startProject(c.keys)
			r.writeEncrypted(c.file, workingEnv)
			for _, command := range []string{"launch -y --name unasked", "module import compose.yaml --name unasked"} {
				r.wantMessage(command, false, c.file, "is encrypted with SOPS")
			}
		})
	}

	t.Run("a committed env_file", func(t *testing.T) {
		r := envFileReaders{p.as(t)}
		r.startProject("")
		r.writeEncrypted("app.env", workingEnv)
		encrypted, err := os.ReadFile("app.env")
		if err != nil {
			t.Fatal(err)
		}
		p.repo.Write("app.env", string(encrypted))
		p.repo.Write("compose.yaml", "services: {web: {image: 'tiny:1', env_file: app.env}}")
		p.repo.Write("module.json", `{"name": "stack", "compose": {"files": ["compose.yaml"]}}`)
		p.repo.Commit("Add the stack")
		r.mustRun("repo add " + p.repo.URL())
		r.wantMessage("module check "+p.repo.Dir, true, "app.env", "DOUBLE", "mesh.json")
		r.wantMessage("deploy stack -y", false, "app.env", "CRLF")
		r.mustRun("config import stack app.env", "deploy stack -y")
		if sent := p.output.String(); strings.Contains(sent, "ENC[") || strings.Contains(sent, "sops_") {
			t.Error("a declaration has ciphertext or the metadata of SOPS")
		}
		given := r.runWithInput(t.Context(), string(encrypted), nil, "secret", "give", "builder", "key", "--node", "n1")
		given.wantExit(exitUsage).wantStderr("is encrypted with SOPS")
	})
}
