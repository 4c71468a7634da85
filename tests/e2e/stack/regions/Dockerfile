# As in FastAPI's documentation: no USER line, and port 80.
FROM python:3.11-slim-bookworm
RUN pip install --quiet --no-cache-dir fastapi==0.165.0 uvicorn==0.54.0
WORKDIR /code
COPY app.py .
CMD ["uvicorn", "app:app", "--host", "0.0.0.0", "--port", "80"]
