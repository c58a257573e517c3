package schema

import (
	"regexp"
	"strings"
	"testing"
)

// checkReportBothWays validates a report with and without CUE.
func checkReportBothWays(text string) (ordinary, valid bool) {
	found := &errorCollector{}
	root := scanJSON([]byte(text), scanLimits{bytes: maxDocumentBytes, items: maxItems}, found)
	if root == nil {
		return false, false
	}
	shape := shapes()[documentReport]
	c := &checker{document: documentReport, errs: found, root: root, engine: acquireCUEEngine()}
	defer c.engine.returnToPool()
	if c.checkShape(root, shape, documentReport); root.rejected {
		return false, false
	}
	c.checkAgainstDefinition(root, shape, "", documentReport)
	return isOrdinaryReport(root), c.fallbackError == ""
}

var reportWithAllFields = `{"schema":1,"node":"n1","epoch":1,"seen":3,"applied":2,"appliedHash":"sha256:` + strings.Repeat("a", 64) +
	`","refused":4,"sequence":9,"outcome":"refused","cause":"c","capabilities":["tunnel"],"inventory":{"a":[null],"b":1.5},
"resources":[{"id":"a/b","type":"file","phase":"applied","digest":"d","restarts":2,"lastExit":-1,"since":"2030-01-02T03:04:05.6Z","message":"m","drift":""}],
"agent":{"version":"v","schema":1,"clock":"2030-01-02T03:04:05+01:00","platform":"linux/arm/v7","address":"a","diskFree":1,"memoryFree":1}}`

func TestReportWithAllFieldsNeedsNoCUE(t *testing.T) {
	if ordinary, valid := checkReportBothWays(reportWithAllFields); !ordinary || !valid {
		t.Errorf("ordinary = %t and valid = %t, want both", ordinary, valid)
	}
}

func FuzzOrdinaryReport(f *testing.F) {
	// Each field in turn is left out, or given a value that some rule refuses.
	for _, at := range regexp.MustCompile(`("\w+":)("[^"]*"|-?\d+|\["tunnel"\]),?`).FindAllStringSubmatchIndex(reportWithAllFields, -1) {
		f.Add(strings.ReplaceAll(reportWithAllFields[:at[0]]+reportWithAllFields[at[1]:], ",}", "}"))
		for _, value := range []string{`""`, `"\n"`, `"A"`, `"job"`, `"2030-01-02T03:04:05,6Z"`, `-1`, `0`, `2`, `1.0`, `null`, `["A"]`} {
			f.Add(reportWithAllFields[:at[4]] + value + reportWithAllFields[at[5]:])
		}
	}
	f.Fuzz(func(t *testing.T, report string) {
		if ordinary, valid := checkReportBothWays(report); ordinary && !valid {
			t.Errorf("the fast path accepts %s, which #Report rejects", report)
		}
	})
}
