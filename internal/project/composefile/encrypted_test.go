package composefile

import (
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/project/sopsfile"
	"github.com/mesh-control/mesh/schema"
)

// encrypted returns what SOPS makes of an env file with these keys.
func encrypted(keys ...string) string {
	const ciphertext = "=ENC[AES256_GCM,data:AA==,type:str]\n"
	return strings.Join(keys, ciphertext) + ciphertext + "sops_mac" + ciphertext + "sops_version=3.13.1\n"
}

func webWith(lines string) string { return "services:\n  web:\n    image: app\n" + lines }

func TestEncryptedEnvFileTakesItsValuesFromTheConfig(t *testing.T) {
	secrets := encrypted("export PASSWORD", "  # note")
	for name, c := range map[string]struct {
		files      tree
		file, want string
	}{
		"env_file":     {tree{"compose.yaml": webWith("    env_file: secrets.env\n"), "secrets.env": secrets}, "secrets.env", "map[PASSWORD:horse]"},
		"another name": {tree{"compose.yaml": webWith("    env_file: .env.production\n"), ".env.production": secrets}, ".env.production", "map[PASSWORD:horse]"},
		"raw":          {tree{"compose.yaml": webWith("    env_file: [{path: a.env, format: raw}]\n"), "a.env": secrets}, "a.env", "map[PASSWORD:horse]"},
		"CRLF": {
			tree{"compose.yaml": webWith("    env_file: a.env\n"), "a.env": strings.ReplaceAll(secrets, "\n", "\r\n")}, "a.env", "map[PASSWORD:horse]",
		},
		"YAML": {
			tree{"compose.yaml": webWith("    env_file: a.yaml\n"), "a.yaml": "PASSWORD: ENC[AES256_GCM,data:AA==,type:str]\nsops: {mac: x}\n"},
			"a.yaml", "map[PASSWORD:horse]",
		},
		".env as env_file": {tree{"compose.yaml": webWith("    env_file: .env\n"), ".env": secrets}, ".env", "map[PASSWORD:horse]"},
		"interpolation": {
			tree{"compose.yaml": webWith("    environment: ['A=${PASSWORD:-weak}', 'B=${PASSWORD:+set}', PASSWORD]\n"), ".env": secrets},
			".env", "map[A:horse B:set PASSWORD:horse]",
		},
		"reference in a clear file": {
			tree{"compose.yaml": webWith("    env_file: a.env\n"), "a.env": "URL=db://${PASSWORD}@db\n", ".env": secrets}, ".env", "map[URL:db://horse@db]",
		},
	} {
		t.Run(name, func(t *testing.T) {
			x, err := expandShop(t, c.files, ".", "")
			must(t, err)
			if notes := fmt.Sprint(x.Notes); !strings.Contains(notes, c.file+" is encrypted") || !strings.Contains(notes, "mesh.json") {
				t.Errorf("notes = %s, want one with %s and mesh.json", notes, c.file)
			}
			_, blocked := release(t, x, nil)
			if len(blocked) != 1 || !strings.Contains(blocked[0].Message, "PASSWORD; "+c.file) || !strings.Contains(blocked[0].Remedy, "mesh.json") {
				t.Errorf("without the config, blocked = %+v, want the key, the file and mesh.json", blocked)
			}
			resources, blocked := release(t, x, map[string]string{"PASSWORD": "horse"})
			if got := fmt.Sprint(resources["web"].Env); got != c.want || len(blocked) > 0 {
				t.Errorf("env = %s, blocked = %v; want %s", got, blocked, c.want)
			}
		})
	}
}

func TestEncryptedEnvFilesCanHaveOwnValues(t *testing.T) {
	x, err := expandShop(t, tree{
		"compose.yaml": webWith("    env_file: web.env\n  db:\n    image: app\n    env_file: db.env\n"),
		"web.env":      encrypted("PASSWORD"), "db.env": encrypted("PASSWORD"),
	}, ".", "")
	must(t, err)
	if notes := fmt.Sprint(x.Notes); !strings.Contains(notes, "also has PASSWORD") {
		t.Errorf("notes = %s, want one about the shared name", notes)
	}
	resources, _ := release(t, x, map[string]string{"PASSWORD": "shared", "env.db.PASSWORD": "own"})
	if web, db := resources["web"].Env["PASSWORD"], resources["db"].Env["PASSWORD"]; web != "shared" || db != "own" {
		t.Errorf("web has %q and db has %q, want shared and own", web, db)
	}
}

func TestExpandRefusesCiphertextThatTheConfigCannotReplace(t *testing.T) {
	for name, c := range map[string]struct{ service, file, content, want string }{
		"port":         {"    ports: ['${PORT:-80}:80']\n", ".env", encrypted("PORT"), "PORT decides what is built"},
		"profiles":     {"", ".env", encrypted("COMPOSE_PROFILES"), "COMPOSE_PROFILES decides what is built"},
		"labels":       {"    label_file: a.env\n", "a.env", encrypted("A"), "a.env is encrypted with SOPS"},
		"no metadata":  {"    env_file: a.env\n", "a.env", "A=ENC[AES256_GCM,data:AA==,type:str]\n", "a.env: has ciphertext, but"},
		"invalid name": {"    env_file: a.env\n", "a.env", encrypted("A B"), `a.env: the key "A B"`},
		"whole file": {
			"    env_file: .env.production\n", ".env.production", `{"data": "ENC[AES256_GCM,data:AA==,type:str]", "sops": {}}`, "--input-type dotenv",
		},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := expandShop(t, tree{"compose.yaml": webWith(c.service), c.file: c.content}, ".", "")
			if !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("error = %v, want %q", err, c.want)
			}
		})
	}
}

func TestReadersWithoutAKeyRefuseCiphertext(t *testing.T) {
	secrets := encrypted("A")
	importProject := func(files tree) error {
		_, err := Import(t.Context(), Options{Name: "shop", Files: []string{filepath.Join(files.write(t, t.TempDir()), "compose.yaml")}})
		return err
	}
	_, fromFile := ReadEnvFile(filepath.Join(tree{".env": secrets}.write(t, t.TempDir()), ".env"))
	_, pasted := ParseEnvFile("Variables", []byte(secrets))
	_, pastedJSON := ParseEnvFile("Variables", []byte(`{"A": "ENC[AES256_GCM,data:AA==,type:str]"}`))
	for name, err := range map[string]error{
		"file": fromFile, "pasted": pasted, "pasted JSON": pastedJSON,
		"import of .env":     importProject(tree{"compose.yaml": webWith(""), ".env": secrets}),
		"import of env_file": importProject(tree{"compose.yaml": webWith("    env_file: [{path: a.env, format: raw}]\n"), "a.env": secrets}),
	} {
		if !strings.Contains(fmt.Sprint(err), "is encrypted with SOPS") {
			t.Errorf("%s: error = %v, want a refusal", name, err)
		}
	}
	if got, want := ParseEnvExample(secrets), (map[string]string{"A": ""}); !maps.Equal(got, want) {
		t.Errorf("ParseEnvExample = %q, want %q", got, want)
	}
}

func TestParsePlaintextRefusesAValueThatSOPSHasSplit(t *testing.T) {
	plaintext := sopsfile.Plaintext{Text: []byte("A=\"x\nB=y\"\n"), Values: map[string]string{"A": `"x`, "B": `y"`}}
	if _, err := ParsePlaintext("a.env", plaintext); !strings.Contains(fmt.Sprint(err), `took "B" for a key`) {
		t.Errorf("error = %v, want one that names B", err)
	}
}

func TestExpansionContainsNoCiphertext(t *testing.T) {
	x, err := expandShop(t, tree{"compose.yaml": webWith("    env_file: .env\n    command: [run, $A]\n"), ".env": encrypted("A")}, ".", "")
	must(t, err)
	text, err := schema.Canonical(x.Module)
	must(t, err)
	if strings.Contains(string(text), "ENC[") || strings.Contains(string(text), "sops_") {
		t.Errorf("module = %s, want neither ciphertext nor metadata", text)
	}
}
