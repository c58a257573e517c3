package host

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func TestEnvFileFormats(t *testing.T) {
	t.Parallel()
	env := func(format string, contents ...string) ([]string, error) {
		w := DesiredResource{EnvFileFormat: format, Env: map[string]string{"HOST": "front"}}
		for _, content := range contents {
			name := filepath.Join(t.TempDir(), "env")
			if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
			w.EnvFiles = append(w.EnvFiles, name)
		}
		return containerEnv(w, pathResolver{})
	}
	got, err := env(schema.EnvFileCompose, "NAME=\"Corner Shop\"\nexport PORT=9000 # note\nRAW='ab$cd'\n", "URL=http://${HOST}:${PORT}\nHOST=lost\nPATH\n")
	if want := []string{"HOST=front", "NAME=Corner Shop", "PORT=9000", "RAW=ab$cd", "URL=http://front:9000"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("compose format = %q, %v; want %q", got, err, want)
	}
	got, err = env("", `A="b" # c`)
	if want := []string{`A="b" # c`, "HOST=front"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("default format = %q, %v; want %q", got, err, want)
	}
	if _, err = env(schema.EnvFileCompose, "A=1\nB=\"canary"); err == nil || !strings.Contains(err.Error(), "line 2") || strings.Contains(err.Error(), "canary") {
		t.Errorf("error = %v, want the line number without its text", err)
	}
	for _, format := range []string{"", schema.EnvFileCompose} {
		if _, err = env(format, "A=ENC[AES256_GCM,data:AA==,type:str]\nsops_mac=x\n"); !strings.Contains(fmt.Sprint(err), "is encrypted with SOPS") {
			t.Errorf("format %q: error for a SOPS file = %v, want a refusal", format, err)
		}
	}

	doubling := func(lines int) string {
		text := "V0=x\n"
		for i := range lines {
			text += fmt.Sprintf("V%d=${V%d}${V%[2]d}\n", i+1, i)
		}
		return text
	}
	if _, err = env(schema.EnvFileCompose, doubling(19)); err != nil {
		t.Errorf("expansion to just under the limit: %v", err)
	}
	const want = "/env: references expand to more than 1 MiB at ${V19}"
	for _, files := range [][]string{{doubling(60)}, {doubling(19), "WIDE=" + strings.Repeat("${V19}", 10000)}} {
		if _, err = env(schema.EnvFileCompose, files...); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("error = %v, want %q", err, want)
		}
	}
}

func TestCredentialFileGainsAURLUnlessThatRestartsAService(t *testing.T) {
	t.Parallel()
	file, content := schema.Resource{ID: "m/credential.db", Sealed: &schema.Sealed{}}, `{"host":"h","port":1}`
	if got, want := string(withConnectionURL(file, []byte(content), nil)), `{"host":"h","port":1,"url":"db://h:1"}`; got != want {
		t.Errorf("content = %s, want %s", got, want)
	}
	if got := string(withConnectionURL(file, []byte(content), []schema.Resource{{ID: "m/s", RestartOn: []string{file.ID}}})); got != content {
		t.Errorf("content with restart-on = %s, want %s", got, content)
	}
}
