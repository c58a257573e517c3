package engine

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
)

func TestWaitEndsWhenEngineMissesExit(t *testing.T) {
	t.Parallel()
	e := mockEngine(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/wait") {
			<-r.Context().Done()
			return
		}
		fmt.Fprint(w, `{"State": {"Status": "stopped"}}`)
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := e.Wait(ctx, "c"); err != nil {
		t.Errorf("Wait = %v, want nil", err)
	}
}
