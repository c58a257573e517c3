//go:build ha

package lab

import (
	"context"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
)

// labelling adds one label after another to m4, and remembers which commands reported success.
type labelling struct {
	fleet
	prefix      string
	auditedFrom int64 // the last audit record before the first label
	stop        context.CancelFunc
	running     sync.WaitGroup

	mu           sync.Mutex
	acknowledged map[string]time.Time // when each successful command started
}

func (f fleet) startLabelling(prefix string) *labelling {
	var audit api.AuditListOut
	f.runMeshJSON(&audit, "audit", "ls", "--limit", "1")
	ctx, stop := context.WithCancel(f.Context())
	l := &labelling{fleet: f, prefix: prefix + "-", auditedFrom: audit.Records[0].Number, stop: stop, acknowledged: map[string]time.Time{}}
	f.Cleanup(l.running.Wait)
	l.running.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			label, started := l.prefix+strconv.Itoa(i), time.Now()
			if _, err := f.tryRun(f.operator, "mesh", "node", "label", "m4", label+"=yes"); err != nil {
				f.Logf("after %.0f s: %v", time.Since(started).Seconds(), err)
			} else {
				l.mu.Lock()
				l.acknowledged[label] = started
				l.mu.Unlock()
			}
			time.Sleep(500 * time.Millisecond) // sets the rate
		}
	})
	return l
}

// acknowledgedSince reports whether a command that started after t has succeeded.
func (l *labelling) acknowledgedSince(t time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, started := range l.acknowledged {
		if started.After(t) {
			return true
		}
	}
	return false
}

// stopAndCheck checks that every acknowledged label exists, and that the audit log has one change for each label.
func (l *labelling) stopAndCheck() {
	l.stop()
	l.running.Wait()
	labels := l.getNode("m4").Labels
	for label := range l.acknowledged {
		if labels[label] != "yes" {
			l.Errorf("the acknowledged label %s is lost", label)
		}
	}
	removal := []string{"node", "label", "m4"}
	for label := range labels {
		if strings.HasPrefix(label, l.prefix) {
			removal = append(removal, label+"=")
		}
	}
	stored, changes := len(removal)-3, l.auditedChanges()
	l.Logf("%d labels acknowledged, %d stored, %d changes audited", len(l.acknowledged), stored, changes)
	if changes != stored {
		l.Errorf("%d labels were set by %d changes, want one each", stored, changes)
	}
	l.runMesh(removal...)
}

func (l *labelling) auditedChanges() (count int) {
	var audit api.AuditListOut
	l.runMeshJSON(&audit, "audit", "ls", "--limit", "500")
	for _, record := range audit.Records {
		if record.Number <= l.auditedFrom {
			return count
		}
		if record.Method == "nodes/label" && record.Outcome == "DONE" {
			count++
		}
	}
	l.Fatalf("more than 500 audit records follow record %d", l.auditedFrom)
	return count
}
