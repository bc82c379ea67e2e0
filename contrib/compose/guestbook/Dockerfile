FROM python:3.15-slim
ENV PYTHONUNBUFFERED=1 DJANGO_SETTINGS_MODULE=guestbook.settings
WORKDIR /app
# before the code, so that a change of the code leaves this layer as it is
COPY requirements.txt .
RUN python -m pip install --no-cache-dir -r requirements.txt
COPY manage.py .
COPY guestbook guestbook
USER 65534
CMD ["python", "-m", "gunicorn", "--bind", "0.0.0.0:8000", "--threads", "4", "guestbook.wsgi"]
