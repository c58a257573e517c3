package schema

import "testing"

// checkResourceStatus validates one status both ways.
func checkResourceStatus(text string) (ordinary, valid bool) {
	found := &errorCollector{}
	root := scanJSON([]byte(text), scanLimits{maxDocumentBytes, maxItems}, found)
	if root == nil {
		return false, false
	}
	shape := shapes()[documentReport].fields["resources"].elem
	c := &checker{document: documentReport, errs: found, root: root, engine: acquireCUEEngine()}
	defer c.engine.returnToPool()
	if c.checkShape(root, shape, "", documentReport); len(found.list) > 0 {
		return false, false
	}
	c.checkAgainstDefinition(root, shape, "", documentReport)
	return isOrdinaryResourceStatus(root), c.fallbackError == ""
}

func FuzzOrdinaryResourceStatus(f *testing.F) {
	for _, kind := range statusTypes {
		for _, phase := range statusPhases {
			status := `{"id":"a/b","type":"` + kind + `","phase":"` + phase +
				`","digest":"d","restarts":2,"lastExit":137,"since":"2030-01-02T03:04:05.6Z","message":"m","drift":""}`
			if ordinary, _ := checkResourceStatus(status); !ordinary {
				f.Errorf("%s needs CUE, want the fast path", status)
			}
			f.Add(status)
		}
	}
	for _, fields := range []string{
		`"id":"","type":"file","phase":"applied"`, `"id":"\n","type":"file","phase":"applied"`, `"type":"file","phase":"applied"`,
		`"id":"a","type":"job","phase":"applied"`, `"id":"a","type":"file","phase":"done"`, `"id":"a","type":"file"`,
		`"id":"a","type":"file","phase":"applied","restarts":-1`, `"id":"a","type":"file","phase":"applied","restarts":1.0`,
		`"id":"a","type":"file","phase":"applied","since":"2030-01-02"`, `"id":"a","type":"file","phase":"applied","lastExit":null`,
	} {
		f.Add("{" + fields + "}")
	}
	f.Fuzz(func(t *testing.T, status string) {
		if ordinary, valid := checkResourceStatus(status); ordinary && !valid {
			t.Errorf("the fast path accepts %s, which #ResourceStatus rejects", status)
		}
	})
}
