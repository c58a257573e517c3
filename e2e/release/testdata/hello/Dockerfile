FROM local.mesh/busybox:1
RUN mkdir /www && echo hello >/www/index.html
CMD ["httpd", "-f", "-p", "8080", "-h", "/www"]
