# The handler and the binary in one image. deploy/Dockerfile builds anabranch:0.8.0.
FROM python:3.15-slim
COPY --from=anabranch:0.8.0 /usr/local/bin/anabranch /usr/local/bin/
WORKDIR /var/task
COPY requirements.txt .
RUN pip install --no-cache-dir --requirement requirements.txt
COPY orders.py .
USER 65532:65532
ENTRYPOINT ["anabranch"]
