#!/usr/bin/env bash
# Usage: install-slow.sh pip|npm|pyinstaller [GIT-URL]
# Installs an SDK from git, or freezes a program with PyInstaller, in the current directory. It creates ./example.
# installs_test.go runs it, and sets TOOLS_PATH to the PATH that pip and npm get.
set -euo pipefail
sdk=$(cd "$(dirname "$0")/.." && pwd)

case $1 in
pip)
  python3 -m venv venv
  PATH=$TOOLS_PATH venv/bin/pip install --no-cache-dir "git+$2#subdirectory=sdk/python"
  printf '#!/bin/sh\nexec venv/bin/python "%s"\n' "$sdk/python/example.py" >example
  ;;
npm)
  echo '{}' >package.json
  PATH=$TOOLS_PATH npm install --no-audit --no-fund "git+$2"
  cp "$sdk/node/example.mjs" .
  printf '#!/bin/sh\nexec node example.mjs\n' >example
  ;;
pyinstaller)
  python3 -m venv venv
  venv/bin/pip install --requirement "$sdk/python/requirements-pyinstaller.txt"
  venv/bin/pip install --no-index --find-links "$sdk/../bin/clients" seatkeeper
  venv/bin/pyinstaller --onefile --distpath . "$sdk/python/example.py"
  rm -r venv
  ;;
esac
chmod +x example
