FROM local.mesh/busybox:1
COPY motd.txt built.txt /srv/
CMD ["httpd", "-f", "-p", "8083", "-h", "/srv"]
