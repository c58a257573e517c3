package deploy

import (
	"bytes"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
)

// writableSite lacks the read-only root that mesh launch gives a static site.
const writableSite = `{
  "name": "cached",
  "artifacts": {"server": {"kind": "bundle", "path": ".", "language": "static"}},
  "resources": [{"id": "server", "type": "container", "artifact": "server", "routes": [{"port": 8080}]}]
}`

// benchmarkCachedFiles checks that saving a replaced container's files delays no request. The baseline deleted them unread.
func benchmarkCachedFiles(b *testing.B, baseline, current *mesh) {
	const site, rounds = "cached", 7
	cache := writeCache(b)
	measured := map[*mesh]timings{baseline: {}, current: {}}
	for m := range measured {
		m.editPage(b, site)
		m.writeFile(b, site, "module.json", writableSite)
		must(b, <-m.start("launch", site))
	}
	for b.Loop() {
		for range rounds {
			for _, m := range []*mesh{baseline, current} {
				_, err := output(m.docker("cp", cache, "mesh."+m.node()+"."+site+".server:/cache"))
				must(b, err)
				syscall.Sync() // or the deploy would wait for the copy
				m.timeDeploy(b, site, measured[m])
			}
		}
	}
	for m, t := range measured {
		b.ReportMetric(1000*t.medianSeconds(firstResponse), "ms-"+firstResponse+"-"+m.version)
		b.ReportMetric(1000*t.medianSeconds(wholeCommand), "ms-"+wholeCommand+"-"+m.version)
	}
	b.Logf("%s: %s\n%s: %s", baseline.version, measured[baseline], current.version, measured[current])
	reportRatio(b, firstResponse, baseline, measured[current].medianSeconds(firstResponse)/measured[baseline].medianSeconds(firstResponse), 1)
}

// writeCache returns a directory with 500 MB in 5,000 files.
func writeCache(b *testing.B) string {
	root := b.TempDir()
	content := bytes.Repeat([]byte("x"), 100_000)
	for i := range 5000 {
		dir := filepath.Join(root, strconv.Itoa(i%50))
		must(b, os.MkdirAll(dir, 0o755))
		must(b, os.WriteFile(filepath.Join(dir, strconv.Itoa(i)), content, 0o644))
	}
	return root
}
