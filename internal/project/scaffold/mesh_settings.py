"""Production settings for Mesh, on top of the project's own. Edit them as you need."""

import os
from pathlib import Path
from urllib.parse import parse_qsl, unquote, urlsplit

from PROJECT_SETTINGS import *  # noqa: F403

_own = dict(globals())

DEBUG = any(os.environ.get(name, "").lower() in ("1", "true") for name in ("DEBUG", "DJANGO_DEBUG"))

if (_own.get("SECRET_KEY") or "django-insecure").startswith("django-insecure"):
    SECRET_KEY = os.environ["DJANGO_SECRET_KEY"]

if "MESH_HOST" in os.environ:
    # The ingress terminates TLS, and forwards only the module's own host names.
    ALLOWED_HOSTS = ["*"]
    SECURE_PROXY_SSL_HEADER = ("HTTP_X_FORWARDED_PROTO", "https")

if "LOGGING" not in _own:
    LOGGING = {
        "version": 1,
        "disable_existing_loggers": False,
        "handlers": {"console": {"class": "logging.StreamHandler"}},
        "root": {"handlers": ["console"], "level": "WARNING"},
    }

DATABASES = _own.get("DATABASES", {})
_url = urlsplit(os.environ.get("DATABASE_URL", ""))
_engine = {"postgres": "postgresql", "postgresql": "postgresql", "mysql": "mysql"}.get(_url.scheme)
_default = DATABASES.get("default", {})
if _engine and _default.get("NAME") != unquote(_url.path[1:]):
    if "sqlite" in _default.get("ENGINE", "sqlite"):
        _default = {"ENGINE": "django.db.backends." + _engine}
    DATABASES["default"] = {
        **_default,
        "NAME": unquote(_url.path[1:]),
        "USER": unquote(_url.username or ""),
        "PASSWORD": unquote(_url.password or ""),
        "HOST": _url.hostname,
        "PORT": _url.port or "",
        "OPTIONS": {**_default.get("OPTIONS", {}), **dict(parse_qsl(_url.query))},
    }

# Each deploy replaces the code's directory, so data goes to a volume.
if "MESH_DATA" in os.environ:
    _data = Path(os.environ["MESH_DATA"])
    for _alias, _database in DATABASES.items():
        if _database.get("ENGINE", "").endswith("sqlite3"):
            _database["NAME"] = str(_data / (_alias + ".sqlite3"))
    MEDIA_ROOT = str(_data / "media")

# Each container collects the static files when it starts.
STATIC_ROOT = "/tmp/static"
MIDDLEWARE = list(_own.get("MIDDLEWARE", []))
if not any("whitenoise" in name for name in MIDDLEWARE):
    MIDDLEWARE.insert(0, __name__ + ".serve_static_files")


def serve_static_files(get_response):
    """Serve STATIC_ROOT. For a busy site, add WhiteNoise instead."""
    from django.conf import settings
    from django.views.static import serve

    prefix = settings.STATIC_URL

    def middleware(request):
        if prefix and prefix != "/" and request.path.startswith(prefix):
            return serve(request, request.path[len(prefix) :], document_root=STATIC_ROOT)
        return get_response(request)

    return middleware
