package composefile

import (
	"fmt"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"
)

// numbered joins n copies of a format, in which %[1]d counts from 1 and %[2]d is the number before.
func numbered(n int, format string) string {
	var text strings.Builder
	for i := 1; i <= n; i++ {
		fmt.Fprintf(&text, format, i, i-1)
	}
	return text.String()
}

// layeredIncludes returns projects that each include both projects of the layer below.
func layeredIncludes(layers int, withEnvFiles bool) tree {
	files := tree{"a0/c.yaml": composeFileWithService(""), "b0/c.yaml": "services: {b: {image: a:1}}"}
	for i := 1; i <= layers; i++ {
		for _, side := range []string{"a", "b"} {
			files[fmt.Sprint(side, i, "/c.yaml")] = fmt.Sprintf("include: [../a%d/c.yaml, ../b%[1]d/c.yaml]", i-1)
			if withEnvFiles {
				files[fmt.Sprint(side, i, "/.env")] = fmt.Sprint(side, i, "=1")
			}
		}
	}
	return files
}

// Walking every path through these projects would never end.
func TestImportOfLayeredProjects(t *testing.T) {
	t.Parallel()
	const bottom = "services:\n  a0: {image: a:1, volumes: [/data]}\n  b0: {image: a:1, volumes: [/logs]}\n"
	for _, key := range []string{"depends_on", "links"} {
		service := "{image: a:1, " + key + ": [a%[2]d, b%[2]d]}\n"
		result, err := importComposeText(t, bottom+numbered(60, "  a%[1]d: "+service+"  b%[1]d: "+service), nil)
		must(t, err)
		if got, want := string(mustMarshalJSON(t, result.Module)), `"id":"b60","type":"container","after":["a59","b59"]`; !strings.Contains(got, want) {
			t.Errorf("%s: want %s in %s", key, want, got)
		}
	}
	const borrower = "{image: a:1, volumes_from: [a%[2]d, b%[2]d]}\n"
	_, err := importComposeText(t, bottom+numbered(60, "  a%[1]d: "+borrower+"  b%[1]d: "+borrower), nil)
	assertContains(t, fmt.Sprint(err), "services.b60.volumes_from: not supported")
	for _, withEnvFiles := range []bool{false, true} {
		result, err := importComposeText(t, "include: [a30/c.yaml]", layeredIncludes(30, withEnvFiles))
		must(t, err)
		if got := len(result.Module.Resources); got != 2 {
			t.Errorf("layered includes gave %d resources, want 2", got)
		}
	}
}

// Parsing the file again for each service would exceed the size limit.
func TestExtendedFileIsReadOnce(t *testing.T) {
	t.Parallel()
	_, err := importComposeText(t, "services:\n"+numbered(50, "  s%[1]d: {extends: {file: base.yaml, service: app}}\n"),
		tree{"base.yaml": composeFileWithService("") + "\nx-list: [" + strings.Repeat("a,", 5000) + "]"})
	must(t, err)
}

func TestHooksDoNotCopyTheirService(t *testing.T) {
	t.Parallel()
	file := composeFileWithService("environment: {A: b}, pre_start: [{command: a}]")
	model, err := loader.LoadModelWithContext(t.Context(), types.ConfigDetails{ConfigFiles: []types.ConfigFile{{Content: []byte(file)}}}, func(o *loader.Options) {
		o.SetProjectName("shop", true)
		o.SkipNormalization = true
	})
	must(t, err)
	model, err = normalise(model, "shop", nil)
	must(t, err)
	if text := string(mustMarshalJSON(t, model)); strings.Count(text, `"environment"`) != 1 {
		t.Errorf("want the environment once in %s", text)
	}
}

func TestImportChecksDependencies(t *testing.T) {
	t.Parallel()
	for services, want := range map[string]string{
		"a: {image: a:1, depends_on: [b]}, b: {image: a:1, links: [c]}, c: {image: a:1, volumes_from: [b]}": "cycle detected: b -> c -> b;",
		"a: {image: a:1, depends_on: [a]}":                                  "cycle detected: a -> a;",
		"a: {image: a:1, depends_on: [b]}":                                  `depends on undefined service "b"`,
		"a: {image: a:1, depends_on: [b]}, b: {image: a:1, profiles: [db]}": "not enabled; pass --profile db",
		"container: {image: a:1, volumes_from: ['container:old']}":          "their data would be missing",
	} {
		if _, err := importComposeText(t, "services: {"+services+"}", nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("import of %s = %v, want an error with %q", services, err, want)
		}
	}
	_, err := importComposeText(t, "services: {a: {image: a:1, depends_on: {b: {condition: service_started, required: false}}}, b: {image: a:1, profiles: [db]}}", nil)
	must(t, err)
}

// extendsChain returns a project in which each service extends the previous one, and the first has a command of many words.
func extendsChain(services, words int) string {
	return "services:\n  s0: {image: a:1, command: [" + strings.Repeat("a,", words) + "]}\n" + numbered(services, "  s%[1]d: {extends: s%[2]d}\n")
}

func TestImportLimitsExpansion(t *testing.T) {
	t.Parallel()
	doublings := numbered(40, "V%[1]d=${V%[2]d}${V%[2]d}\n")
	doubling, large := "V0=x\n"+doublings, "LARGE="+strings.Repeat("x", maxEnvSize/2)
	app, extendsBase := composeFileWithService(""), numbered(500, "  s%[1]d: {extends: {file: base.yaml, service: app}}\n")
	const tooLarge = ": with V19, its values expand to more than 1 MiB"
	for name, c := range map[string]struct {
		file   string
		beside tree
		want   string
	}{
		".env":                    {app, tree{".env": doubling}, "/.env" + tooLarge},
		".env with an unset root": {app, tree{".env": doublings}, "/.env" + tooLarge},
		".env with one long line": {app, tree{".env": large + "\nA=" + strings.Repeat("$LARGE", 10_000)}, "with LARGE, its values"},
		".env with long values":   {app, tree{".env": large + "\nX" + large + "x"}, "with XLARGE, its values"},
		"included .env":           {"include: [sub/c.yaml]", tree{"sub/c.yaml": app, "sub/.env": doubling}, "sub/.env" + tooLarge},
		"include's env_file":      {"include: [{path: c.yaml, env_file: e}]", tree{"c.yaml": app, "e": doubling}, "/e" + tooLarge},
		"include's directory":     {"include: [{path: c.yaml, project_directory: d}]", tree{"c.yaml": app, "d/.env": doubling}, "d/.env" + tooLarge},
		"merged include":          {"x-a: &a {include: [sub/c.yaml]}\n<<: *a", tree{"sub/c.yaml": app, "sub/.env": doubling}, "sub/.env" + tooLarge},
		"include named by an included .env": {"include: [a/c.yaml]",
			tree{"a/c.yaml": "include: ['${NEXT}/c.yaml']", "a/.env": "NEXT=b\nV0=x", "a/b/c.yaml": app, "a/b/.env": doublings}, "b/.env" + tooLarge},
		"env_file":   {composeFileWithService("env_file: e"), tree{"e": doubling}, "/e" + tooLarge},
		"label_file": {composeFileWithService("label_file: e"), tree{"e": doubling}, "/e" + tooLarge},

		"repeated variable":       {composeFileWithService("user: " + strings.Repeat("$LARGE", 10_000)), tree{".env": large}, "compose.yaml:1 expands the project"},
		"variable passed through": {"services:\n" + numbered(100, "  s%[1]d: {image: a:1, environment: [LARGE]}\n"), tree{".env": large}, "${LARGE} expands the project"},
		"aliases":                 {"x-0: &a0 [x]\n" + numbered(60, "x-%[1]d: &a%[1]d [*a%[2]d, *a%[2]d]\n") + app, nil, "compose.yaml expands the project"},
		"merges":                  {"x-0: &a0 {a: b}\n" + numbered(60, "x-%[1]d: &a%[1]d {a: {<<: *a%[2]d}, b: {<<: *a%[2]d}}\n") + app, nil, "compose.yaml expands the project"},
		"alias of its parent":     {"services: &a {<<: *a}", nil, "compose.yaml expands the project"},
		"port ranges":             {composeFileWithService("ports: [1-65535]"), nil, "compose.yaml expands the project"},
		"too many ports":          {composeFileWithService("ports: [1-4097]"), nil, "services.app.ports: has more than 4096 ports"},
		"extends":                 {"services:\n" + extendsBase, tree{"base.yaml": composeFileWithService("command: [" + strings.Repeat("a,", 1000) + "]")}, " expands the project to more than 8 MiB"},
		"chain of extends":        {extendsChain(100, 1000), nil, " expands the project to more than 8 MiB"},
		"replicas":                {"services:\n" + numbered(100, "  s%[1]d: {image: a:1, scale: 100}\n"), nil, "exceed the 256 KiB"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if _, err := importComposeText(t, c.file, c.beside); err == nil || !strings.Contains(err.Error(), c.want) || len(err.Error()) > 500 {
				t.Errorf("error = %.600v, want a short one with %q", err, c.want)
			}
		})
	}
}
