package testenv

import "testing"

func TestEngineSkipsWhereDockerdHasFailed(t *testing.T) {
	t.Setenv(EngineVariable, noEngine)
	if HasPrivileges() {
		t.Error("HasPrivileges() = true, want false")
	}
	recorder := &skipRecorder{TB: t}
	defer func() {
		if cause := recover(); cause != recorder {
			t.Errorf("Engine ended with %v, want a skip", cause)
		}
	}()
	Engine(recorder)
}

// skipRecorder panics with itself in place of skipping the test.
type skipRecorder struct{ testing.TB }

func (r *skipRecorder) Skip(...any) { panic(r) }
