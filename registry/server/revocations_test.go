package server

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestRevocationsSurviveARestart(t *testing.T) {
	config := Config{Dir: t.TempDir()}
	for _, want := range []bool{false, true} {
		list := loadRevocations(config)
		if got := list.revokes("host/n2"); got != want {
			t.Errorf("revoked = %t, want %t", got, want)
		}
		for _, body := range []string{`{"*/n2": 1}`, `{"*/n2": `} {
			list.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodPut, "/", strings.NewReader(body)))
		}
	}
}
