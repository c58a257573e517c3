package schema

import (
	"bytes"
	"fmt"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"
)

func BenchmarkParse(b *testing.B) {
	for doc, texts := range loadValidDocuments(b) {
		for file, data := range texts {
			b.Run(strings.TrimSuffix(strings.TrimPrefix(file, "testdata/accepted/"), ".json"), func(b *testing.B) {
				b.ReportAllocs()
				before := cpuTime(b)
				for b.Loop() {
					if _, err := parseAs(doc, file, data); err != nil {
						b.Fatal(err)
					}
				}
				b.ReportMetric((cpuTime(b)-before).Seconds()*1000/float64(b.N), "cpu-ms/op")
			})
		}
	}
}

// cpuTime returns the CPU time that the process has used, including garbage collection.
func cpuTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func BenchmarkFirstParse(b *testing.B) {
	for b.Loop() {
		newCUEEngine().lookupDefinition("Module")
	}
}

// This test checks only memory use. Parse time varies more between machines than between versions, so
// BenchmarkParse measures it instead.
func TestLongMemoryIsFlatOverManyManifests(t *testing.T) {
	text := loadValidDocuments(t)["manifest"]["testdata/accepted/manifest-web.json"]
	parse := func(from, to int) {
		for i := from; i < to; i++ {
			// Use a new JSON key in each document, because a cue.Context retains every field name it sees.
			data := bytes.ReplaceAll(text, []byte(`"TITLE"`), fmt.Appendf(nil, `"TITLE_%d"`, i))
			if _, err := ParseManifest("manifest", data); err != nil {
				t.Fatal(err)
			}
		}
	}
	heap := func() uint64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return stats.HeapAlloc
	}
	const count = 2500
	parse(0, 200)
	before := heap()
	parse(200, 200+count)
	grown := int64(heap()) - int64(before)
	t.Logf("heap grew by %d KiB over %d manifests", grown>>10, count)
	if grown > 16<<20 {
		t.Errorf("heap grew by %d MiB over %d manifests, want at most 16 MiB", grown>>20, count)
	}
}
