"""The incidents screen."""

from fastapi import APIRouter

router = APIRouter()
