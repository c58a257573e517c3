FROM busybox:1.35
CMD echo "$THEME $KEY $LICENCE ${DATABASE_URL%%:*}" >/tmp/index.html && exec httpd -f -p 8080 -h /tmp
