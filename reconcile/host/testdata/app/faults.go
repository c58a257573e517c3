package main

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"time"
)

// serveFaults responds with $V, or fails in the way that $FAULT names. /up always works. A request for /fail/N makes N of 20
// requests fail from then on, as a dependency would. All fail while the file $MARKER ends in 1.
func serveFaults() {
	started := time.Now()
	fault := os.Getenv("FAULT")
	var failing, count atomic.Int64
	server := &http.Server{Addr: ":3000", Protocols: new(http.Protocols)}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var share int64
		isWrite := r.Method == http.MethodPost
		isWarm := time.Since(started) > 5*time.Second
		marker, _ := os.ReadFile(os.Getenv("MARKER"))
		switch _, err := fmt.Sscanf(r.URL.Path, "/fail/%d", &share); {
		case err == nil:
			failing.Store(share)
		case r.URL.Path == "/up":
			fmt.Fprint(w, os.Getenv("V"))
		case r.URL.Path == "/events":
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done()
		case r.URL.Path == "/broken", count.Add(1)*7%20 < failing.Load(), fault == "45%" && count.Load()*7%20 < 9,
			strings.HasSuffix(string(marker), "1"), fault == "one page" && r.URL.Path == "/page/0",
			fault == "500", fault == "post" && isWrite, fault == "warm-up" && !isWarm, fault == "post warm-up" && isWrite && !isWarm:
			w.WriteHeader(http.StatusInternalServerError)
		case fault == "slow", fault == "slow post" && isWrite:
			time.Sleep(5 * time.Second)
		case fault == "hang", fault == "hanging post" && isWrite:
			<-r.Context().Done()
		case fault == "cut":
			w.Header().Set("Content-Length", "100")
			fmt.Fprint(w, "half")
		case fault == "404", fault == "renamed" && (r.URL.Path == "/page/0" || strings.HasPrefix(r.URL.Path, "/assets/")):
			w.WriteHeader(http.StatusNotFound)
		case r.Header.Get("Content-Type") == "application/grpc":
			w.Header().Set("Content-Type", "application/grpc")
			w.Header().Set(http.TrailerPrefix+"Grpc-Status", map[bool]string{false: "0", true: "13"}[fault == "grpc"])
			_ = http.NewResponseController(w).Flush()
		default:
			fmt.Fprint(w, os.Getenv("V"))
		}
	})
	must(server.ListenAndServe())
}
