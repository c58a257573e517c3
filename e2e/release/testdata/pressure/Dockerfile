FROM local.mesh/postgres:installed
COPY --chmod=755 note /www/cgi-bin/note
COPY version /www/index.html
EXPOSE 8080
STOPSIGNAL SIGKILL
ENTRYPOINT ["httpd", "-f", "-p", "8080", "-h", "/www"]
