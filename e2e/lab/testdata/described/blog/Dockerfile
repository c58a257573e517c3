FROM busybox:1.35
CMD echo "$TEXT" >/tmp/index.html && exec httpd -f -p 8080 -h /tmp
