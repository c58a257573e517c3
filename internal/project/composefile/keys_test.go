package composefile

import (
	"bytes"
	"cmp"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/types"
)

// keyOwner pairs a compose-go struct type with a Compose file template. The test replaces KEY in the template
// with each of the struct's YAML keys.
type keyOwner struct {
	value   any
	file    string
	samples map[string]string // sample values, for keys whose Go type is not enough to generate a valid one
}

// composeFileWithService returns a file whose service "app" has the given keys.
func composeFileWithService(keys string) string {
	return "services: {app: {<<: {image: a:1}, " + keys + "}}\n"
}

var keyOwners = []keyOwner{
	{types.ServiceConfig{}, `
services: {app: {<<: {image: a:1}, KEY}, x: {image: b:1, user: "5", volumes: [/data]}}
networks: {x: {}}
secrets: {x: {file: x}}
configs: {x: {file: x}}
models: {x: {model: x}}`, map[string]string{
		"cgroup": "host", "deploy": "{replicas: 2}", "develop": "{watch: []}", "devices": "[/dev/x]", "extends": "x",
		"extra_hosts": "[x=192.0.2.1]", "gpus": "all", "healthcheck": "{test: x}", "ports": "['1:2']", "provider": "{type: x}",
		"pull_policy": "never", "restart": "on-failure", "tmpfs": "/x", "ulimits": "{nofile: 2}", "volumes": "[/x]",
		"depends_on": "[x]", "networks": "[x]", "models": "[x]", "pre_start": "[{command: x}]", "post_start": "[{command: x}]",
		"pre_stop": "[{command: x}]", "container_name": "xx", "cpu_quota": "50000", "umask": "'0022'",
	}},
	{types.BuildConfig{}, composeFileWithService("build: {KEY}") + "secrets: {x: {file: x}}", map[string]string{"ssh": "[default]", "ulimits": "{nofile: 2}"}},
	{types.VolumeConfig{}, composeFileWithService("volumes: [vol:/v]") + "volumes: {vol: {KEY}}", nil},
	{types.ServiceVolumeConfig{}, composeFileWithService("volumes: [{<<: {type: volume, target: /v}, KEY}]") + "volumes: {x: {}}", map[string]string{
		"type": "tmpfs", "bind": "{selinux: z}", "volume": "{nocopy: true}", "tmpfs": "{size: 2}, type: tmpfs",
	}},
	{types.ServiceVolumeBind{}, composeFileWithService("volumes: [{type: bind, source: /srv/absent, target: /v, bind: {KEY}}]"), map[string]string{
		"selinux": "z", "recursive": "disabled", "create_host_path": "false",
	}},
	{types.ServiceVolumeVolume{}, composeFileWithService("volumes: [{type: volume, target: /v, volume: {KEY}}]"), nil},
	{types.ServiceVolumeTmpfs{}, composeFileWithService("volumes: [{type: tmpfs, target: /v, tmpfs: {KEY}}]"), nil},
	{types.HealthCheckConfig{}, composeFileWithService("healthcheck: {KEY}"), map[string]string{"test": "x"}},
	{types.DeployConfig{}, composeFileWithService("deploy: {KEY}"), map[string]string{"resources": "{limits: {pids: 2}}", "restart_policy": "{condition: none}"}},
	{types.ServiceNetworkConfig{}, composeFileWithService("networks: {default: {KEY}}"), nil},
	{types.NetworkConfig{}, composeFileWithService("") + "networks: {default: {KEY}}", nil},
	{types.FileReferenceConfig{}, composeFileWithService("secrets: [{<<: {source: s}, KEY}]") + "secrets: {s: {file: s}, x: {file: x}}", nil},
}

func sampleValue(of reflect.Type) string {
	if of.Kind() == reflect.Pointer {
		of = of.Elem()
	}
	if of == reflect.TypeFor[types.Duration]() {
		return "7s"
	}
	byKind := map[reflect.Kind]string{reflect.String: "x", reflect.Bool: "true", reflect.Slice: "[x]", reflect.Map: "{x: x}", reflect.Struct: "{}"}
	return cmp.Or(byKind[of.Kind()], "2")
}

// The importer must not silently ignore any Compose file key. Setting a key must either change the imported
// module, or cause a warning or error that names the key. The test checks behaviour instead of trusting the
// handledKeys list.
func TestEveryKeyIsImportedOrReported(t *testing.T) {
	t.Parallel()
	for _, owner := range keyOwners {
		t.Run(reflect.TypeOf(owner.value).Name(), func(t *testing.T) {
			t.Parallel()
			beside := tree{"x": "x=x\n"}
			without, err := importComposeText(t, strings.Replace(owner.file, "KEY", "x-none: 1", 1), beside)
			must(t, err)
			for _, field := range reflect.VisibleFields(reflect.TypeOf(owner.value)) {
				key, _, _ := strings.Cut(field.Tag.Get("yaml"), ",")
				if key == "" || key == "-" || key == "#extensions" {
					continue
				}
				entry := key + ": " + cmp.Or(owner.samples[key], sampleValue(field.Type))
				with, err := importComposeText(t, strings.Replace(owner.file, "KEY", entry, 1), beside)
				switch {
				case err != nil:
					if !regexp.MustCompile(`(?s)^cannot import.*\.` + key + `[:.]|\.` + key + ` is not a Compose key`).MatchString(err.Error()) {
						t.Errorf("%s: %v", entry, err)
					}
				case !bytes.Equal(mustMarshalJSON(t, with.Module), mustMarshalJSON(t, without.Module)):
				case !slices.ContainsFunc(with.Notes, func(n Note) bool {
					return slices.Contains(strings.Split(n.Where, "."), key) && !slices.Contains(without.Notes, n)
				}):
					t.Errorf("%s is neither imported nor reported", entry)
				}
			}
		})
	}
}
