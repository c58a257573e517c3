package e2e

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// commitKiosk commits a web server that passes its health check. Its page has the given status, and it runs until script ends.
func (w *watchedRepository) commitKiosk(page int, status, script string) {
	const shell = `, "shell": {"kind": "upstream", "reference": "local.mesh/busybox:1"}`
	command := fmt.Sprintf(`cd /www; mkdir cgi-bin; echo ok >index.html; printf '%%s\n' '#!/bin/sh' 'printf "HTTP/1.0 %s\r\n\r\n"' >cgi-bin/app; `+
		`chmod +x cgi-bin/app; httpd -p 8080; %s`, status, script)
	server := fmt.Sprintf(`, {"id": "server", "type": "container", "artifact": "shell", "command": ["sh", "-c", %q], "stop-signal": "SIGKILL",
  "tmpfs": ["/www:exec"],  "routes": [{"host": "%s.localhost", "port": 8080}], "health": {"path": "/"}}`, command, w.kiosk)
	w.commitModule(w.kiosk, `{"soak": 8,`+fmt.Sprintf(pageManifest, w.kiosk, shell, server)[1:], page)
}

// pushBadKiosk pushes a version that only the soak can stop, and then reverts it.
func (j *journey) pushBadKiosk(c *checkout, status, script string) {
	j.deploy(c)
	w := j.watched
	if _, deployed := w.pages[w.kiosk]; !deployed {
		w.commitKiosk(0, "200 OK", "sleep 9999")
		w.deployFirst(w.kiosk)
	}
	ctx, stop := context.WithCancel(j.t.Context())
	var client sync.WaitGroup
	defer client.Wait()
	defer stop()
	client.Go(func() {
		for ticks := time.Tick(100 * time.Millisecond); ctx.Err() == nil; <-ticks {
			_, _ = j.request(w.kiosk+".localhost", "") // the release judges the response
		}
	})
	w.commitKiosk(j.nextNumber(), status, script)
	j.releaseNews(4)
	j.checkAgreement()

	w.commitKiosk(w.pages[w.kiosk], "200 OK", "sleep 9999")
	j.releaseNews(0)
	w.builtAt[w.kiosk] = w.builtAt[w.news]
}
