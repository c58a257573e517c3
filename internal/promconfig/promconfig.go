// Package promconfig holds the Prometheus configuration, alert rules and Grafana dashboard that `mesh monitoring` prints.
package promconfig

import (
	_ "embed"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"text/template"

	"github.com/mesh-control/mesh/internal/pki"
)

// The files of a monitoring setup. The configuration expects the rules, CA and token in its own directory.
const (
	ConfigFile  = "prometheus.yml"
	RulesFile   = "mesh-rules.yml"
	GrafanaFile = "mesh-grafana.json"
	CAFile      = "mesh-ca.pem"
	TokenFile   = "mesh-token"
)

// Rules holds the alert rules.
//
//go:embed mesh-rules.yml
var Rules string

// Grafana holds the dashboard.
//
//go:embed mesh-grafana.json
var Grafana string

//go:embed prometheus.yml.tmpl
var configTemplate string

// Config returns a Prometheus configuration for the mesh whose controller is at controllerURL. The paths are
// the controller's routes for the fleet's metrics and for service discovery.
func Config(mesh, controllerURL, metricsPath, targetsPath string) (string, error) {
	controller, err := url.Parse(controllerURL)
	if err != nil || controller.Host == "" {
		return "", fmt.Errorf("the controller's URL %q must have the form https://HOST:PORT", controllerURL)
	}
	// Go's escapes in a quoted string are a subset of YAML's.
	parsed := template.Must(template.New(ConfigFile).Funcs(template.FuncMap{"quote": strconv.Quote}).Parse(configTemplate))
	var text strings.Builder
	err = parsed.Execute(&text, map[string]string{
		"Mesh": mesh, "Address": controller.Host, "ServerName": pki.ControllerName, "Rules": RulesFile, "CA": CAFile, "Token": TokenFile,
		"MetricsPath": metricsPath, "TargetsURL": "https://" + controller.Host + targetsPath,
	})
	return text.String(), err
}
