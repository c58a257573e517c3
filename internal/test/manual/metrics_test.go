package manual

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/mesh-control/mesh/internal/test/golden"
)

type metric struct {
	name, kind, help string
	labels           []string
}

// metricSections lists the sections of the page, with the files that declare their metrics. The descriptors are
// unexported, so they are read from the source. [TestEveryMetricIsDocumented] fails if a file is missing here.
var metricSections = []struct {
	title, introduction string
	files               []string
	printed             []metric // metrics that a program prints without a descriptor
}{
	{
		title: "Fleet", files: []string{"reconcile/internal/observe/monitoring/metrics.go"},
		introduction: "Every controller serves the same series at `/metrics/fleet`, to a token with `mesh:metrics:read` for the whole mesh.\n" +
			"A workload is a container or service. An unknown value has no series: an unreachable node has no workload or `used`\n" +
			"series, and a host that is too old to measure resource use has no `used` or `limit` series.",
	},
	{title: "Controller", files: []string{"reconcile/extension/metrics.go"}},
	{title: "Catalogue", files: []string{"catalogue/metrics.go", "catalogue/source/metrics.go"}},
	{title: "Builder", files: []string{"builder/metrics.go"}},
	{
		title: "Ingress", files: []string{"internal/network/ingress/metrics.go"},
		introduction: "A forwarded request is logged and counted by the node that the client reached. `module` is empty if no route matched.",
	},
	{title: "Host", printed: []metric{
		{"mesh_host_generation_seen", "untyped", "Generation of the last declaration received.", nil},
		{"mesh_host_generation_applied", "untyped", "Generation of the last declaration applied.", nil},
		{"mesh_host_resources", "untyped", "Resources that are applied, running, starting, failing, failed or stopped.", []string{"phase"}},
	}},
}

func TestMetricReference(t *testing.T) {
	var page strings.Builder
	for _, section := range metricSections {
		fmt.Fprintf(&page, "\n## %s\n", section.title)
		if section.introduction != "" {
			fmt.Fprintf(&page, "\n%s\n", section.introduction)
		}
		page.WriteString(golden.Header("Metric", "Type", "Labels", "Meaning"))
		metrics := section.printed
		for _, file := range section.files {
			metrics = append(metrics, declaredMetrics(t, "../../../"+file)...)
		}
		for _, m := range metrics {
			if m.help == "" {
				t.Errorf("%s has no help text", m.name)
			}
			page.WriteString(golden.Row("`"+m.name+"`", m.kind, codeList(m.labels, ", "), m.help))
		}
	}
	page.WriteString("\n## Alerts\n\n`mesh monitoring rules` prints these rules.\n" + alertTable(t))
	golden.CheckPage(t, "../../../docs/reference/metrics.md", page.String())
}

// declaredMetrics returns the metrics that a Go file declares, in order. It knows two forms of call:
// f(prometheus.KindOpts{Name: …, Help: …}, labels) and kind(name, help, labels...).
func declaredMetrics(t *testing.T, file string) (metrics []metric) {
	t.Helper()
	parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	variables := map[string]ast.Expr{}
	for node := range ast.Preorder(parsed) {
		if spec, ok := node.(*ast.ValueSpec); ok && len(spec.Values) == 1 {
			variables[spec.Names[0].Name] = spec.Values[0]
		}
		call, ok := node.(*ast.CallExpr)
		if !ok || len(call.Args) == 0 {
			continue
		}
		m, labels := metricFromOptions(call.Args[0]), call.Args[1:]
		if function, ok := call.Fun.(*ast.Ident); ok && m.name == "" && len(call.Args) >= 2 {
			m, labels = metric{name: stringValue(call.Args[0]), kind: function.Name, help: stringValue(call.Args[1])}, call.Args[2:]
		}
		if strings.HasPrefix(m.name, "mesh_") {
			m.labels = stringValues(labels, variables)
			metrics = append(metrics, m)
		}
	}
	return metrics
}

// metricFromOptions reads a literal such as prometheus.GaugeOpts{…}. Any other expression gives a metric without a name.
func metricFromOptions(expr ast.Expr) metric {
	options, ok := expr.(*ast.CompositeLit)
	if !ok {
		return metric{}
	}
	optionsType, ok := options.Type.(*ast.SelectorExpr)
	if !ok {
		return metric{}
	}
	fields := map[string]string{}
	for _, element := range options.Elts {
		if field, ok := element.(*ast.KeyValueExpr); ok {
			fields[fmt.Sprint(field.Key)] = stringValue(field.Value)
		}
	}
	return metric{name: fields["Name"], help: fields["Help"], kind: strings.ToLower(strings.TrimSuffix(optionsType.Sel.Name, "Opts"))}
}

// stringValue returns the value of a string literal or a sum of them, and "" for any other expression.
func stringValue(expr ast.Expr) string {
	switch expr := expr.(type) {
	case *ast.BasicLit:
		value, _ := strconv.Unquote(expr.Value) // fails for a number
		return value
	case *ast.BinaryExpr:
		return stringValue(expr.X) + stringValue(expr.Y)
	}
	return ""
}

// stringValues returns the strings among the expressions, including those in slice literals and variables.
func stringValues(exprs []ast.Expr, variables map[string]ast.Expr) (values []string) {
	for _, expr := range exprs {
		if variable, ok := expr.(*ast.Ident); ok {
			expr = variables[variable.Name]
		}
		if list, ok := expr.(*ast.CompositeLit); ok {
			values = append(values, stringValues(list.Elts, variables)...)
		} else if value := stringValue(expr); value != "" {
			values = append(values, value)
		}
	}
	return values
}

var alertPlaceholder = regexp.MustCompile(`\{\{ \$(?:labels\.(\w+)|value)[^}]*\}\}`)

// alertTable returns a table of the alert rules. A template such as {{ $labels.node }} becomes NODE.
func alertTable(t *testing.T) string {
	t.Helper()
	var file struct {
		Groups []struct {
			Rules []struct {
				Alert, Expr, For    string
				Labels, Annotations map[string]string
			}
		}
	}
	if err := yaml.Unmarshal([]byte(golden.Read(t, "../../promconfig/mesh-rules.yml")), &file); err != nil {
		t.Fatal(err)
	}
	table := golden.Header("Alert", "Severity", "Summary", "Condition", "For")
	for _, group := range file.Groups {
		for _, rule := range group.Rules {
			summary := alertPlaceholder.ReplaceAllStringFunc(rule.Annotations["summary"], func(template string) string {
				return strings.ToUpper(cmp.Or(alertPlaceholder.FindStringSubmatch(template)[1], "value"))
			})
			table += golden.Row("`"+rule.Alert+"`", rule.Labels["severity"], summary, "`"+strings.TrimSpace(rule.Expr)+"`", rule.For)
		}
	}
	return table
}
