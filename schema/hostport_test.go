package schema

import (
	"strings"
	"testing"
)

func TestHostPortFromSetting(t *testing.T) {
	for fields, want := range map[string]string{
		`"host": "${port}"`:                  "",
		`"host-setting": "port"`:             "",
		`"host": "${prot}"`:                  `no setting "prot"`,
		`"host": "${text}"`:                  `of type "integer"`,
		`"host": "8${port}"`:                 "must be an integer",
		`"host": 65536`:                      "a port from 1 to 65535",
		`"host": 80, "host-setting": "port"`: "only one of",
	} {
		module, err := ParseModule("module.json", []byte(`{"name": "a", "settings": {"port": {"type": "integer"}, "text": {"type": "string"}},
			"artifacts": {"a": {"kind": "upstream", "reference": "a:1"}},
			"resources": [{"id": "a", "type": "container", "artifact": "a", "ports": [{"container": 80, `+fields+`}]}]}`))
		switch {
		case (err == nil) != (want == ""), err != nil && !strings.Contains(err.Error(), want):
			t.Errorf("%s: error = %v, want %q", fields, err, want)
		case err == nil && module.Resources[0].Ports[0] != Port{Container: 80, HostSetting: "port"}:
			t.Errorf("%s: ports = %+v, want the setting port", fields, module.Resources[0].Ports)
		}
	}
}
